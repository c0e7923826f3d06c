// Package compare compares the replicas of one chunk with each other, records the blocks that
// differ, and resolves them.
//
// # DESIGN
//
// Invariant: a block is recorded as diverged only if its replicas were read while no write to it
// could be in flight (R22quiet), and a version is overwritten only at the administrator's request
// (R22keep).
//
// The chunk servers send digests of ranges, and the ranges that differ are split down to blocks.
// Clients keep writing, so the result is only a list of suspects. Suspects that persist are read
// once more: in a frozen layer at any time, and in the top layer while the volume is closed cleanly
// or its holder pauses. The comparison fails if the chunk's version, the epoch or a suspect's layer
// has changed by then, and the caller repeats it later.
//
// Goroutines: one for each replica during a command. Lock: one for each chunk, held throughout.
package compare

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/internal/keyed"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/rules"
	"pstorage/meta/scrubpb"
)

const (
	// Ranges of coarseBlocks that differ are split into ranges of fineBlocks, and then into blocks.
	coarseBlocks = 1024
	fineBlocks   = 32
	// samples is how often a block in the top layer must differ before the volume is paused for it.
	samples     = 5
	samplePause = 50 * time.Millisecond
)

// Leader is what a comparison uses of the leading metadata server.
type Leader interface {
	View(func(*fsm.View) error) error
	Propose(context.Context, *fsmpb.Command) (any, error)
	Report(events.Event)
	LeftOut() rules.Set
	LeaseOver(file uint64, n *fsmpb.Node) bool
	TakesOver() bool
	TakeOver(context.Context, *fsm.File) error
	VerifyReplica(server uint32, k fsm.ChunkKey)
}

// Pauser calls a function while the holder of a file has no write in flight.
type Pauser interface {
	WhilePaused(context.Context, *fsm.File, func(context.Context) error) error
}

// Comparer compares chunks for one leader. It is safe for concurrent use.
type Comparer struct {
	leader   Leader
	pauser   Pauser
	sessions *sessions.Registry
	log      *slog.Logger
	chunks   *keyed.Slots[fsm.ChunkKey]
	pauses   *keyed.Slots[uint64] // by file
}

// New returns a Comparer.
func New(l Leader, p Pauser, s *sessions.Registry, log *slog.Logger) *Comparer {
	return &Comparer{leader: l, pauser: p, sessions: s, log: log, chunks: keyed.NewSlots[fsm.ChunkKey](1), pauses: keyed.NewSlots[uint64](1)}
}

// Options are the options of Check.
type Options struct {
	Servers     *keyed.Slots[uint32] // limits the chunks that a server reads at once
	Verify      bool                 // first verify each replica on the disk against its checksums
	Shards      bool                 // likewise verify each shard of the chunk's packs
	SkipLost    bool                 // except those that await a rebuild, which may be impossible for long
	TakeOver    bool                 // reconcile a volume whose client has died, if its replicas differ
	Rate        uint64               // bytes per second and server; 0: no limit
	LimitIfBusy bool                 // Rate applies only while clients load a server
}

// Findings describes the damage of a chunk, other than diverged blocks.
type Findings struct {
	Corrupt  uint64 // blocks that failed their checksums; recovery repairs them
	Lost     uint64 // blocks without a valid replica
	Degraded bool   // fewer replicas are in sync than the volume should have
}

// Check compares the replicas of a chunk, and updates its record of diverged blocks. It succeeds if
// the chunk does not exist. Findings.Corrupt is valid even with an error.
func (c *Comparer) Check(ctx context.Context, k fsm.ChunkKey, o Options) (Findings, error) {
	x := &comparison{Comparer: c, key: k, options: o}
	err := x.load()
	x.findings.Degraded = x.file != nil && len(x.chunk.Insync) < int(x.file.Policy.Norm)
	if nothingToCheck := !o.Verify && len(x.chunk.Insync) == 1; nothingToCheck { // even if its server is down
		return x.findings, nil
	}
	if err != nil {
		return Findings{}, ignoreDeleted(err)
	}
	if o.Shards {
		if err := x.verifyShards(ctx); err != nil {
			return x.findings, err
		}
	}
	release, err := o.Servers.Take(ctx, x.chunk.Insync...)
	if err != nil {
		return Findings{}, err
	}
	defer release()
	if o.Verify {
		err = x.verify(ctx)
	}
	if err == nil {
		err = x.locked(ctx, x.compare)
	}
	return x.findings, ignoreDeleted(err)
}

func (x *comparison) verify(ctx context.Context) error {
	_, err := x.examine(ctx, scrubpb.Examine_VERIFY, nil, x.options.Rate)
	return err
}

func (x *comparison) compare(ctx context.Context) error {
	suspects, err := x.suspects(ctx)
	if err != nil {
		return err
	}
	return x.record(ctx, suspects)
}

// suspects returns the blocks that have differed in every sample. Layers are compared separately
// first, so that each block is read once. But what counts is what a read returns: reconciliation
// can copy unchanged data into the top layer of only some replicas.
func (x *comparison) suspects(ctx context.Context) ([]*scrubpb.Range, error) {
	ranges := split(x.wholeLayers(), coarseBlocks)
	replies, err := x.examine(ctx, scrubpb.Examine_LAYERS, ranges, x.options.Rate)
	if err != nil {
		return nil, err
	}
	for _, r := range replies {
		x.findings.Lost = max(x.findings.Lost, r.LostBlocks)
	}
	ranges = differing(ranges, replies)
	for _, size := range []uint32{fineBlocks, 1} {
		if ranges, err = x.sample(ctx, scrubpb.Examine_LAYERS, split(ranges, size)); err != nil {
			return nil, err
		}
	}
	for left := samples - 1; ; left-- {
		ranges, err = x.sample(ctx, scrubpb.Examine_VIEWS, ranges)
		if err != nil || left == 0 || !x.takesWrites(ranges) {
			return ranges, err
		}
		if err := retry.Sleep(ctx, samplePause); err != nil {
			return nil, err
		}
	}
}

func (x *comparison) wholeLayers() (all []*scrubpb.Range) {
	previous := uint32(0)
	for _, layer := range x.layers {
		all = append(all, &scrubpb.Range{Layer: layer, Below: layer - previous - 1, Count: x.file.Blocks()})
		previous = layer
	}
	return all
}

// sample returns the ranges that differ at the moment.
func (x *comparison) sample(ctx context.Context, mode scrubpb.Examine_Mode, ranges []*scrubpb.Range) ([]*scrubpb.Range, error) {
	replies, err := x.examine(ctx, mode, ranges, 0)
	if err != nil {
		return nil, err
	}
	return differing(ranges, replies), nil
}

func differing(ranges []*scrubpb.Range, replies []*scrubpb.Examined) (out []*scrubpb.Range) {
	for i, r := range ranges {
		if slices.ContainsFunc(replies, func(e *scrubpb.Examined) bool { return !bytes.Equal(e.Digests[i], replies[0].Digests[i]) }) {
			out = append(out, r)
		}
	}
	return out
}

func split(ranges []*scrubpb.Range, size uint32) (parts []*scrubpb.Range) {
	for _, r := range ranges {
		for at := uint32(0); at < r.Count; at += size {
			parts = append(parts, &scrubpb.Range{Layer: r.Layer, Below: r.Below, First: r.First + at, Count: min(size, r.Count-at)})
		}
	}
	return parts
}
