package packing

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/packpb"
)

// errOpen holds up a recovery. A write to a part of a lost block would succeed only on the replicas
// that are restored already.
var errOpen = errors.New("the recovery of packed data waits until the volume is closed")

var errUnsettled = errors.New("the recovery of packed data waits for a replica that is offline, damaged or being rebuilt")

// Recover starts to replace the lost blocks of a volume by those of its stranded packs.
func (e *Engine) Recover(ctx context.Context, path string) error {
	c, volume := e.converter, uint64(0)
	err := c.leader.View(func(v *fsm.View) error {
		f, err := v.Lookup(path)
		if err != nil {
			return err
		}
		volume = f.ID
		for _, file := range v.DataFiles(volume) {
			if u := v.Packs().Usage(file); u.Stranded == u.Recovering {
				continue
			}
			if !isClosed(v, file) {
				return fmt.Errorf("%s is %w; stop its guests or its iSCSI target first", v.Path(v.VolumeOf(file)), fsm.ErrInUse)
			}
			if down := c.awaitedServers(v, file); len(down) > 0 { // the volume would stay locked until they return
				return status.Errorf(codes.FailedPrecondition,
					"too few shards of %s are available while chunk server %d is down; start it, or remove it with rm-cs -f", path, down[0])
			}
		}
		return nil
	})
	if err == nil {
		_, err = c.commit(ctx, &packpb.Change{Change: &packpb.Change_Recover{Recover: volume}})
		c.wake()
	}
	return err
}

// awaitedServers returns servers that are down, and without which a pack of a file cannot be read.
func (c *cluster) awaitedServers(v *fsm.View, file uint64) (awaited []uint32) {
	v.Chunks(file, 0, func(index uint32, _ *fsm.Chunk) bool {
		for _, p := range v.Packs().Of(fsm.ChunkKey{File: file, Index: index}) {
			left := slices.DeleteFunc(p.Servers(), func(id uint32) bool { return id == 0 || v.Server(id).GetDropped() })
			down := slices.DeleteFunc(slices.Clone(left), func(id uint32) bool { return c.sessions.Get(id) != nil })
			if len(left)-len(down) < int(p.Identity.Data) {
				awaited = append(awaited, down...)
			}
		}
		return len(awaited) == 0
	})
	return awaited
}

// AdmitOpen fails while a volume may be partly recovered. Its replicas may differ (see errOpen),
// and a user would not know which blocks have returned to older data.
func (e *Engine) AdmitOpen(volume uint64) error {
	return e.converter.leader.View(func(v *fsm.View) error {
		if all := v.Packs().Usage(0); all.Recovering+all.Uncertain == 0 {
			return nil
		}
		for _, file := range v.DataFiles(volume) {
			switch u := v.Packs().Usage(file); {
			case u.Recovering > 0:
				return fmt.Errorf("%s is %w by recover-packed; wait until the recovery is complete, or cancel it with acknowledge-loss",
					v.Path(volume), fsm.ErrInUse)
			case u.Uncertain > 0:
				return fmt.Errorf("%s may be %w by a recover-packed that began before mds-recover; %s", v.Path(volume), fsm.ErrInUse, uncertainAdvice)
			}
		}
		return nil
	})
}

var uncertainAdvice = catalog.RecoveryUncertain.Row().Remedy

// isClosed reports whether no write to a file can be in flight.
func isClosed(v *fsm.View, file uint64) bool { return (&fsm.File{Node: v.Node(file)}).Idle() }

// newest returns the last pack of the chunk that passes a test, or nil.
func (s *subject) newest(test func(*packpb.Pack) bool) *packpb.Pack {
	for _, p := range slices.Backward(s.recorded) {
		if test(p) {
			return p
		}
	}
	return nil
}

func (s *subject) stranded() *packpb.Pack { return s.newest((*packpb.Pack).Stranded) }

func (s *subject) recovering() *packpb.Pack {
	return s.newest(func(p *packpb.Pack) bool { return p.State == packpb.Pack_RECOVERING })
}

// findOverwritten marks the chunks with a stranded pack in which no member has a lost block left.
// Recent writes do not replace the pack, because a power failure could undo them. There are none
// while a pack keeps a closed volume from being opened.
func (sv *survey) findOverwritten(ctx context.Context) {
	byServer, intact := map[uint32][]*subject{}, map[*subject]int{}
	locked := func(s *subject) bool { return s.newest((*packpb.Pack).Locks) != nil }
	for _, s := range sv.subjects {
		if s.stranded() != nil && s.settled && (s.clean || s.quiet() || locked(s)) {
			for _, server := range s.members {
				byServer[server] = append(byServer[server], s)
			}
		}
	}
	sv.each(ctx, byServer, sv.layers, func(s *subject, server uint32, state *packpb.ReplicaState) {
		if state.IntactBlocks >= max(s.blocks, 1) && state.QuietSince == s.states[server].QuietSince {
			intact[s]++
		}
		s.intact = intact[s] == len(s.members)
		s.replaced = s.intact && (s.clean || s.quiet() || s.closed)
	})
}

// unlockIntact lets the volume be opened if no block of a chunk is left to recover, but its pack
// cannot be released yet.
func (sv *survey) unlockIntact(ctx context.Context) error {
	for _, s := range sv.subjects {
		if p := s.newest((*packpb.Pack).Locks); p != nil && s.intact && !s.replaced {
			if err := sv.strand(ctx, p); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *cluster) strand(ctx context.Context, p *packpb.Pack) error {
	_, err := c.commit(ctx, &packpb.Change{Change: &packpb.Change_Strand{Strand: p.Identity.Id}})
	return err
}

// restore has every member take its lost blocks from a stranded pack. The pack is released only if
// no block remains lost, because more of its shards may become readable (ShardKeep).
func (j *conversion) restore(ctx context.Context) error {
	s, p := j.chunk, j.chunk.recovering()
	if !s.closed {
		return errOpen
	}
	err := j.orderAll(ctx, s.members, func() *packpb.Order {
		o := &packpb.Restore{Replica: s.replica(), Layers: j.sv.layers, Pack: p.Identity, Clone: j.sv.clone}
		return &packpb.Order{Order: &packpb.Order_Restore{Restore: o}}
	})
	if err == nil {
		err = j.inspect(ctx)
	}
	if err != nil {
		return err
	}
	return j.strand(ctx, p) // which ignores a released pack
}

// strandIfUnreadable keeps a pack whose salvage has given up blocks because of I/O errors. The
// disks may recover.
func (j *conversion) strandIfUnreadable(ctx context.Context, p *packpb.Pack, out *packpb.Outcome) error {
	if p.Stranded() || !out.GetIoErrors() || out.GetLostBlocks() == 0 {
		return nil
	}
	return j.strand(ctx, p)
}
