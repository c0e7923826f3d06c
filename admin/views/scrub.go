package views

import (
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	"pstorage/internal/english"
	"pstorage/meta/scrubpb"
)

// States of a scrub.
const (
	ScrubRunning    = "running"
	ScrubCompleted  = "completed"
	ScrubIncomplete = "incomplete" // it has skipped chunks
	ScrubCanceled   = "canceled"
)

// Scrub is one pass over the data of a volume or of the cluster.
type Scrub struct {
	ID            uint64    `json:"id"`
	Kind          string    `json:"kind"`             // requested, periodic or upgrade
	Volume        string    `json:"volume,omitempty"` // empty: all
	State         string    `json:"state"`
	Started       int64     `json:"started_unix"`
	Finished      int64     `json:"finished_unix,omitempty"`
	StartedAt     time.Time `json:"started,omitzero"`
	FinishedAt    time.Time `json:"finished,omitzero"`
	Total         uint64    `json:"total_chunks"`
	Checked       uint64    `json:"checked_chunks"`
	Skipped       uint64    `json:"skipped_chunks"`
	Unrepaired    uint64    `json:"unrepaired_chunks"`         // skipped because of a corrupt replica
	Degraded      uint64    `json:"degraded_chunks,omitempty"` // checked, but some replicas were missing or out of sync
	CorruptBlocks uint64    `json:"corrupt_blocks"`            // that failed their checksums
	LostBlocks    uint64    `json:"lost_blocks"`
	Obstacle      string    `json:"obstacle,omitempty"` // why chunks are postponed or were skipped
}

// NewScrub converts a run.
func NewScrub(r *scrubpb.Run) Scrub {
	s := Scrub{ID: r.GetId(), Kind: strings.ToLower(r.GetKind().String()), Volume: strings.TrimPrefix(r.GetPath(), "/"), State: ScrubCompleted,
		Started: r.GetStarted(), Finished: r.GetFinished(), Total: r.GetChecked() + r.GetSkipped(), Checked: r.GetChecked(), Skipped: r.GetSkipped(),
		Unrepaired: r.GetUnrepaired(), Degraded: r.GetDegraded(), CorruptBlocks: r.GetCorruptBlocks(), LostBlocks: r.GetLostBlocks(),
		Obstacle: r.GetObstacle()}
	s.StartedAt, s.FinishedAt = Time(s.Started), Time(s.Finished)
	switch {
	case r.Running():
		s.State, s.Total = ScrubRunning, max(s.Total+uint64(len(r.Postponed)), r.Total)
	case r.GetCanceled():
		s.State, s.Total = ScrubCanceled, max(s.Total, r.Total)
	case s.Skipped > 0:
		s.State = ScrubIncomplete
	}
	return s
}

// Scrubs lists the running and the recent scrubs, oldest first.
type Scrubs struct {
	Scrubs         []Scrub   `json:"scrubs"`
	Completed      int64     `json:"completed_unix,omitempty"` // when a scrub last checked all data
	CompletedAt    time.Time `json:"completed,omitzero"`
	UpgradePending bool      `json:"upgrade_pending"` // not all replicas were compared since the upgrade
	Diverged       bool      `json:"diverged"`        // blocks wait for a decision
}

// ScrubResult is a finished scrub, with the blocks that wait for a decision.
type ScrubResult struct {
	Scrub
	Diverged []DivergedBlock `json:"diverged"`
}

// Summary is the result in one line.
func (r ScrubResult) Summary() string {
	text := fmt.Sprintf("checked %d of %s: %s, %d lost, %d diverged", r.Checked, english.Count(r.Total, "chunk"),
		english.Count(r.CorruptBlocks, "corrupt block"), r.LostBlocks, len(r.Diverged))
	if r.Degraded > 0 {
		text += fmt.Sprintf("; %d of the checked chunks lacked a replica in sync", r.Degraded)
	}
	return text
}

// DivergedBlock is a block of 4 KiB whose replicas were found to differ.
type DivergedBlock struct {
	Volume   string         `json:"volume"`
	Snapshot string         `json:"snapshot,omitempty"` // the oldest one that has the block
	Offset   uint64         `json:"offset"`
	Versions []BlockVersion `json:"versions"` // none: this and further blocks of the chunk are not saved yet
}

// BlockVersion is one version of a diverged block.
type BlockVersion struct {
	Servers []uint32 `json:"chunk_servers"` // on which it was found
	Kind    string   `json:"kind"`          // data, zeros, lost, or absent if a clone reads its parent
	SHA256  string   `json:"sha256,omitempty"`
	File    string   `json:"file,omitempty"` // to which it was written
}

// NewDivergedBlock converts one block of a chunk.
func NewDivergedBlock(chunk *scrubpb.ListDivergencesReply_Entry, b *scrubpb.Divergence_Block) DivergedBlock {
	out := DivergedBlock{Volume: strings.TrimPrefix(chunk.Path, "/"), Snapshot: chunk.Snapshots[b.Layer],
		Offset: chunk.Offset + uint64(b.Number)*scrubpb.BlockSize, Versions: []BlockVersion{}}
	for _, v := range b.Versions {
		version := BlockVersion{Servers: v.Servers, Kind: strings.ToLower(v.Content.GetKind().String())}
		if v.Content.GetKind() == scrubpb.Content_DATA {
			version.SHA256 = hex.EncodeToString(v.Digest)
		}
		out.Versions = append(out.Versions, version)
	}
	return out
}
