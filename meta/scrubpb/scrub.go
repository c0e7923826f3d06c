// Package scrubpb has the records, requests and chunk server commands of scrubbing.
package scrubpb

import (
	"bytes"
	"crypto/sha256"
	"slices"
)

const (
	// BlockSize is the size of the blocks that are compared, in bytes.
	BlockSize = 4096
	// MaxRanges is the most ranges of one Examine.
	MaxRanges = 4096
	// MaxContents is the most blocks whose contents one Examine returns.
	MaxContents = 128
)

// Digest identifies the content. For data, it is the SHA-256 of the block.
func (c *Content) Digest() []byte {
	if c.GetKind() != Content_DATA {
		return []byte{byte(c.GetKind())}
	}
	sum := sha256.Sum256(c.Data)
	return sum[:]
}

// Running reports whether the run exists and has not finished.
func (r *Run) Running() bool { return r != nil && r.Finished == 0 }

// Run returns the run with an ID, or nil.
func (s *State) Run(id uint64) *Run {
	for _, r := range s.GetRuns() {
		if r.Id == id {
			return r
		}
	}
	return nil
}

// Newest returns the newest run of a kind for a path, or nil.
func (s *State) Newest(kind Run_Kind, path string) *Run {
	for _, r := range slices.Backward(s.GetRuns()) {
		if r.Kind == kind && r.Path == path {
			return r
		}
	}
	return nil
}

// HasUnsaved reports whether some versions exist only in the replicas.
func (d *Divergence) HasUnsaved() bool { return d != nil && d.Unsaved != nil }

// Empty reports whether no block differs.
func (d *Divergence) Empty() bool { return len(d.GetBlocks()) == 0 && !d.HasUnsaved() }

// Version returns the version with a digest, or nil.
func (b *Divergence_Block) Version(digest []byte) *Divergence_Version {
	for _, v := range b.GetVersions() {
		if bytes.Equal(v.Digest, digest) {
			return v
		}
	}
	return nil
}

// FoundOn returns the version that was found on a chunk server, or nil.
func (b *Divergence_Block) FoundOn(server uint32) *Divergence_Version {
	for _, v := range b.GetVersions() {
		if slices.Contains(v.Servers, server) {
			return v
		}
	}
	return nil
}

// MaxKeptBlocks is the most blocks of one KeptBlocks.
const MaxKeptBlocks = 8192
