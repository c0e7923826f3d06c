package compare

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/rules"
	"pstorage/meta/scrubpb"
)

const (
	// stall is how long a server may report no progress on a command.
	stall = time.Minute
	// takeOverTimeout bounds the reconciliation of a volume whose client has died.
	takeOverTimeout = 2 * time.Minute
)

// ErrCorrupt means that a chunk cannot be compared until a corrupt replica is repaired or dropped.
var ErrCorrupt = errors.New("a corrupt replica is waiting for repair")

var (
	errDeleted = errors.New("the chunk was deleted")
	errChanged = errors.New("the volume or its replicas changed during the comparison")
	errUnclean = errors.New("the volume's last client did not close it, and its replicas are not reconciled yet")
)

func ignoreDeleted(err error) error {
	if errors.Is(err, errDeleted) {
		return nil
	}
	return err
}

// comparison is the work on one chunk, with the metadata as of its last load.
type comparison struct {
	*Comparer
	key      fsm.ChunkKey
	options  Options
	findings Findings

	file     *fsm.File
	chunk    fsm.Chunk
	layers   []uint32 // that a client can read, ascending
	recorded *scrubpb.Divergence
}

// load reads the metadata, and fails unless every replica in sync can be read.
func (x *comparison) load() error {
	err := x.leader.View(func(v *fsm.View) (err error) {
		if x.chunk = (fsm.Chunk{}); !v.Chunk(x.key, &x.chunk) {
			return errDeleted
		}
		if x.file, err = v.File(x.key.File); err != nil {
			return err
		}
		x.layers, x.recorded = v.Standing(x.key.File, x.file.Node), v.Divergence(x.key)
		if x.file.Node.ReplacedBy != 0 { // its top layer is discarded, or an unfinished copy
			x.layers = x.layers[:len(x.layers)-1]
		}
		return nil
	})
	for i := 0; i < len(x.chunk.Insync) && err == nil; i++ {
		_, err = x.session(x.chunk.Insync[i])
	}
	return err
}

func (x *comparison) session(server uint32) (*sessions.Session, error) {
	switch s := x.sessions.Get(server); {
	case s == nil:
		return nil, fmt.Errorf("chunk server %d is down", server)
	case s.Health(x.key) >= sessions.Missing:
		return nil, ErrCorrupt
	case s.Health(x.key) != sessions.Sound:
		return nil, fmt.Errorf("chunk server %d is recovering from a crash", server)
	default:
		return s, nil
	}
}

// locked calls do with current metadata, while nothing else changes the chunk's record.
func (x *comparison) locked(ctx context.Context, do func(context.Context) error) error {
	release, err := x.chunks.Take(ctx, x.key)
	if err != nil {
		return err
	}
	defer release()
	if err := x.load(); err != nil {
		return err
	}
	return do(ctx)
}

func (x *comparison) id() *scrubpb.Chunk { return &scrubpb.Chunk{File: x.key.File, Index: x.key.Index} }

// offset is the position of a block in the volume.
func (x *comparison) offset(block uint32) uint64 {
	return uint64(x.key.Index)*x.file.Node.ChunkSize + uint64(block)*scrubpb.BlockSize
}

// end is the number of the chunk's blocks that lie within the volume.
func (x *comparison) end() uint32 {
	within := min(x.file.Node.Size-min(x.file.Node.Size, x.offset(0)), x.file.Node.ChunkSize)
	return uint32((within + scrubpb.BlockSize - 1) / scrubpb.BlockSize)
}

// examine reads ranges from all replicas at once. The replies are in the order of chunk.Insync.
func (x *comparison) examine(ctx context.Context, mode scrubpb.Examine_Mode, ranges []*scrubpb.Range, rate uint64) ([]*scrubpb.Examined, error) {
	pages := slices.Collect(slices.Chunk(ranges, scrubpb.MaxRanges))
	if mode == scrubpb.Examine_VERIFY {
		pages = append(pages, nil)
	}
	replies := make([]*scrubpb.Examined, len(x.chunk.Insync))
	var g errgroup.Group
	for i, server := range x.chunk.Insync {
		replies[i] = &scrubpb.Examined{}
		g.Go(func() (err error) {
			for p := 0; p < len(pages) && err == nil; p++ {
				err = x.ask(ctx, server, replies[i], &scrubpb.Examine{Chunk: x.id(), Version: x.chunk.Version, Mode: mode, Ranges: pages[p],
					Clone: x.file.Parent != nil, End: x.end(), BytesPerSecond: rate, LimitIfBusy: x.options.LimitIfBusy})
			}
			return err
		})
	}
	err := g.Wait()
	for i, r := range replies {
		if r.CorruptBlocks == 0 {
			continue
		}
		if err = ErrCorrupt; mode == scrubpb.Examine_VERIFY {
			x.findings.Corrupt += r.CorruptBlocks
		} else {
			x.leader.VerifyReplica(x.chunk.Insync[i], x.key)
		}
	}
	return replies, err
}

// ask adds one server's answer to sum. An old server's replica is read through an upgraded server.
func (x *comparison) ask(ctx context.Context, server uint32, sum *scrubpb.Examined, m *scrubpb.Examine) error {
	s, err := x.session(server)
	if err != nil {
		return err
	}
	r, err := s.Do(ctx, &metapb.Command{Command: &metapb.Command_Examine{Examine: m}}, stall)
	proto.Merge(sum, r.GetExamined())
	answers := len(r.GetExamined().GetDigests())
	if m.Mode == scrubpb.Examine_CONTENTS {
		answers = len(r.GetExamined().GetContents())
	}
	if err == nil && answers != len(m.Ranges) {
		err = fmt.Errorf("chunk server %d answered for %d of %d ranges", s.ID, answers, len(m.Ranges))
	}
	return err
}

// takesWrites reports whether one of the blocks is in the top layer.
func (x *comparison) takesWrites(blocks []*scrubpb.Range) bool {
	top := x.file.Node.Layers[len(x.file.Node.Layers)-1]
	return slices.ContainsFunc(blocks, func(r *scrubpb.Range) bool { return r.Layer == top })
}

// quietly calls do, and succeeds only if no write to the blocks was in flight meanwhile (R22quiet).
func (x *comparison) quietly(ctx context.Context, blocks []*scrubpb.Range, do func(context.Context) error) (err error) {
	switch {
	case !x.takesWrites(blocks), x.file.Idle(), x.leader.LeftOut().Has(rules.R22quiet):
		err = do(ctx)
	case x.leader.LeaseOver(x.file.ID, x.file.Node):
		return x.takeOver(ctx)
	default:
		err = x.whilePaused(ctx, do)
	}
	if err != nil {
		return err
	}
	return x.unchanged(blocks)
}

func (x *comparison) whilePaused(ctx context.Context, do func(context.Context) error) error {
	release, err := x.pauses.Take(ctx, x.file.ID)
	if err != nil {
		return err
	}
	defer release()
	if err := x.unchanged(nil); err != nil { // a former holder would not answer
		return err
	}
	return x.pauser.WhilePaused(ctx, x.file, do)
}

// takeOver reconciles the last writes of a dead client, so that the next attempt can succeed.
func (x *comparison) takeOver(ctx context.Context) error {
	if x.options.TakeOver && x.leader.TakesOver() {
		ctx, cancel := context.WithTimeout(ctx, takeOverTimeout)
		defer cancel()
		if err := x.leader.TakeOver(ctx, x.file); err != nil {
			return fmt.Errorf("%w: %v", errUnclean, err)
		}
	}
	return errUnclean
}

// unchanged fails if the metadata on which a read of the blocks relied has changed since the load.
func (x *comparison) unchanged(blocks []*scrubpb.Range) error {
	now := &comparison{Comparer: x.Comparer, key: x.key}
	if err := now.load(); err != nil {
		return err
	}
	merged := slices.ContainsFunc(blocks, func(r *scrubpb.Range) bool { return !slices.Contains(now.layers, r.Layer) })
	if merged || now.chunk.Version != x.chunk.Version || now.file.Node.Epoch != x.file.Node.Epoch {
		return errChanged
	}
	return nil
}
