package compare

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/rules"
	"pstorage/meta/scrubpb"
)

// Limits of the blocks whose versions are saved in the metadata. Concurrent comparisons can exceed
// maxSaved by their own share.
const (
	maxSavedPerChunk = scrubpb.MaxContents
	maxSaved         = 4096
)

type block = scrubpb.Divergence_Block

// record updates the chunk's record from its earlier blocks and the suspects.
func (x *comparison) record(ctx context.Context, suspects []*scrubpb.Range) error {
	if len(suspects) == 0 && x.recorded == nil {
		return nil
	}
	kept, err := x.recheck(ctx)
	if err != nil {
		return err
	}
	d := &scrubpb.Divergence{Chunk: x.id(), Blocks: kept}
	suspects = slices.DeleteFunc(suspects, func(r *scrubpb.Range) bool { return slices.ContainsFunc(kept, at(r)) })
	if err := x.confirm(ctx, d, suspects); err != nil {
		return err
	}
	if x.recorded == nil && d.Empty() || proto.Equal(d, x.recorded) {
		return nil
	}
	ended := len(kept) < len(x.recorded.GetBlocks()) || x.recorded.HasUnsaved() && !d.HasUnsaved()
	if err := x.commit(ctx, d, ended); err != nil {
		return err
	}
	x.report("divergence-found", "replicas differ in", d.Blocks[len(kept):])
	return nil
}

func at(r *scrubpb.Range) func(*block) bool {
	return func(b *block) bool { return b.Layer == r.Layer && b.Number == r.First }
}

// position returns where a recorded block is now that its layer may have been merged, or nil if the
// layer was discarded.
func (x *comparison) position(b *block) *scrubpb.Range {
	i, _ := slices.BinarySearch(x.layers, b.Layer)
	if i == len(x.layers) {
		return nil
	}
	return &scrubpb.Range{Layer: x.layers[i], First: b.Number, Count: 1}
}

// recheck returns the recorded blocks that still need a decision.
func (x *comparison) recheck(ctx context.Context) (kept []*block, err error) {
	var earlier []*block
	var positions []*scrubpb.Range
	for _, b := range x.recorded.GetBlocks() {
		if r := x.position(b); r != nil {
			earlier, positions = append(earlier, b), append(positions, r)
		}
	}
	present, err := x.read(ctx, positions)
	var layers []uint32 // in which the kept blocks were recorded
	for i, now := range present {
		b := x.update(earlier[i], now)
		if b == nil {
			continue
		}
		if j := slices.IndexFunc(kept, at(positions[i])); j < 0 {
			kept, layers = append(kept, b), append(layers, earlier[i].Layer)
		} else if earlier[i].Layer > layers[j] { // of merged layers, the highest has the newest versions
			kept[j], layers[j] = b, earlier[i].Layer
		}
	}
	return kept, err
}

// update returns the record for a block that had diverged, or nil if a client has overwritten it.
// Replicas that agree on one of the saved versions prove nothing after a rebuild or a
// reconciliation, which copy from an arbitrary replica (R22keep).
func (x *comparison) update(was, now *block) *block {
	overwritten := !slices.ContainsFunc(now.Versions, func(v *scrubpb.Divergence_Version) bool { return was.Version(v.Digest) != nil })
	mayBeCopied := was.ChunkVersion != now.ChunkVersion || was.Epoch != now.Epoch
	agree := len(now.Versions) == 1
	switch {
	case overwritten: // if the replicas still differ, the block is a suspect again
		return nil
	case agree && (!mayBeCopied || x.leader.LeftOut().Has(rules.R22keep)):
		return nil
	case agree:
		now.ChunkVersion, now.Epoch = was.ChunkVersion, was.Epoch
	}
	now.Versions = was.Versions
	return now
}

// confirm adds the suspects that have really diverged.
func (x *comparison) confirm(ctx context.Context, d *scrubpb.Divergence, suspects []*scrubpb.Range) error {
	limit, err := x.saveLimit()
	if err != nil {
		return err
	}
	for page := range slices.Chunk(suspects, scrubpb.MaxContents) {
		present, err := x.read(ctx, page)
		if err != nil {
			return err
		}
		for _, b := range present {
			switch {
			case len(b.Versions) == 1:
			case len(d.Blocks) < limit:
				d.Blocks = append(d.Blocks, b)
			default:
				d.Unsaved = &b.Number
				return nil
			}
		}
	}
	return nil
}

// saveLimit is how many blocks the chunk's record may have. One is always allowed, so that every
// chunk can be inspected and resolved.
func (x *comparison) saveLimit() (int, error) {
	free := maxSaved + len(x.recorded.GetBlocks())
	err := x.leader.View(func(v *fsm.View) error {
		for d := range v.Divergences {
			if free -= len(d.Blocks); free <= 0 {
				break
			}
		}
		return nil
	})
	return max(1, min(free, maxSavedPerChunk)), err
}

// read returns the versions that the replicas have of at most scrubpb.MaxContents blocks.
func (x *comparison) read(ctx context.Context, positions []*scrubpb.Range) (blocks []*block, err error) {
	var replies []*scrubpb.Examined
	err = x.quietly(ctx, positions, func(ctx context.Context) (err error) {
		replies, err = x.examine(ctx, scrubpb.Examine_CONTENTS, positions, 0)
		return err
	})
	if err != nil {
		return nil, err
	}
	for i, r := range positions {
		b := &block{Layer: r.Layer, Number: r.First, ChunkVersion: x.chunk.Version, Epoch: x.file.Node.Epoch}
		for j, reply := range replies {
			addVersion(b, x.chunk.Insync[j], reply.Contents[i])
		}
		blocks = append(blocks, b)
	}
	return blocks, nil
}

func addVersion(b *block, server uint32, c *scrubpb.Content) {
	digest := c.Digest()
	if v := b.Version(digest); v != nil {
		v.Servers = append(v.Servers, server)
		return
	}
	b.Versions = append(b.Versions, &scrubpb.Divergence_Version{Digest: digest, Content: c, Servers: []uint32{server}})
}

func (x *comparison) commit(ctx context.Context, d *scrubpb.Divergence, dataChanged bool) error {
	set := &scrubpb.SetDivergence{Divergence: d, DataChanged: dataChanged}
	_, err := x.leader.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_SetDivergence{SetDivergence: set}})
	if err == nil {
		x.recorded = d
	}
	return err
}

// report records an event with the first offset of some blocks. The log has all offsets.
func (x *comparison) report(code, what string, blocks []*block) {
	if len(blocks) == 0 {
		return
	}
	var offsets []uint64
	for _, b := range blocks {
		offsets = append(offsets, x.offset(b.Number))
	}
	volume := strings.TrimPrefix(x.file.Path, "/")
	x.log.Warn("diverged blocks", "event", code, "volume", volume, "offsets", offsets)
	what = fmt.Sprintf("%s %s, starting at offset %d", what, english.Count(len(blocks), "block"), slices.Min(offsets))
	x.leader.Report(events.Event{Code: code, Objects: []string{volume}, What: what})
}
