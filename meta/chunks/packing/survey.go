package packing

import (
	"context"
	"slices"
	"sync"
	"time"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/packpb"
	"pstorage/meta/rules"
)

// subject is a chunk, with what the table and its members say of it.
type subject struct {
	facts
	key      fsm.ChunkKey
	version  uint64
	members  []uint32
	recorded []*packpb.Pack // all of its packs in the table
	states   map[uint32]*packpb.ReplicaState
	settled  bool // no replica is being rebuilt, and all have answered
	measured bool
	guarded  bool   // it must not be packed before its replicas are compared, or a recovery is accepted
	held     bool   // it keeps its packs until a recovery, which may have lost its encoding, is accepted
	closed   bool   // no client has its volume open
	blocks   uint32 // that lie within the volume
	intact   bool   // it has a stranded pack, but no lost block
	replaced bool   // its stranded packs have nothing left to give
}

func (s *subject) replica() *packpb.Replica {
	return &packpb.Replica{File: s.key.File, Index: s.key.Index, Version: s.version}
}

// survey finds out how some chunks of one file are stored.
type survey struct {
	*cluster
	policy   fsm.Policy
	layers   []uint32
	subjects []*subject

	readable  []uint32 // layers without the last one of a retired state, which no snapshot shows
	discarded uint32   // that layer, once the servers have deleted its data
	clone     bool
}

// read takes the chunks of a file from an index on, for as long as more returns true. It omits
// those that skip selects.
func (sv *survey) read(v *fsm.View, file uint64, from uint32, skip func(fsm.ChunkKey) bool, more func(next uint32) bool) {
	n := v.Node(file)
	if n == nil {
		return
	}
	sv.policy, sv.layers = v.Policy(file, n), v.Standing(file, n)
	sv.readable, sv.clone = sv.layers, len(n.ParentSnapshot) > 0
	if last := len(sv.layers) - 1; n.ReplacedBy != 0 && !n.Copying {
		if sv.readable = sv.layers[:last]; !n.Emptying {
			sv.discarded = sv.layers[last]
		}
	}
	f := &fsm.File{Node: n, Policy: sv.policy}
	want := goal{sv.policy.Scheme(), sv.policy.Compression == packpb.Zstd, uint64(sv.policy.Norm), sv.repackPercent(v)}
	unaccepted := fsm.ReviewOf(v).Pending()
	v.Chunks(file, from, func(index uint32, c *fsm.Chunk) bool {
		if !more(index) {
			return false
		}
		s := &subject{goal: want, key: fsm.ChunkKey{File: file, Index: index}, version: c.Version,
			members: slices.Clone(c.Insync), states: map[uint32]*packpb.ReplicaState{}, settled: len(c.Syncing) == 0}
		s.recorded, s.closed, s.blocks = v.Packs().Of(s.key), f.Idle(), uint32(f.BlocksIn(index))
		if v.Divergence(s.key) != nil || s.stranded() != nil { // a block can be replaced only in replicas without a pack
			s.scheme = packpb.Scheme{}
		} else {
			s.held = unaccepted && s.scheme == packpb.Scheme{}
		}
		wanted := s.scheme != packpb.Scheme{}
		if (wanted || len(s.recorded) > 0) && !skip(s.key) {
			s.guarded = wanted && (unaccepted || !sv.leader.Compared(v, s.key))
			sv.subjects = append(sv.subjects, s)
		}
		return true
	})
}

// repackPercent keeps overwrites within their reserve once little more than that is free.
func (c *cluster) repackPercent(v *fsm.View) uint64 {
	set, free := config.Parse(v.Config()), uint64(0)
	for _, s := range c.sessions.Fleet(v, set) {
		free += s.Free
	}
	if free < scarceReserves*sessions.OverwriteReserve(v) {
		return min(scarcePercent, uint64(set.RepackPercent))
	}
	return uint64(set.RepackPercent)
}

// ask has all members report their packs, which cancels their seals.
func (sv *survey) ask(ctx context.Context) {
	byServer := map[uint32][]*subject{}
	for _, s := range sv.subjects {
		for _, server := range s.members {
			if s.settled {
				byServer[server] = append(byServer[server], s)
			}
		}
	}
	sv.each(ctx, byServer, nil, func(s *subject, server uint32, state *packpb.ReplicaState) { s.states[server] = state })
	for _, s := range sv.subjects {
		s.conclude()
		s.clean = s.clean || sv.leader.LeftOut().Has(rules.PackClean)
	}
	sv.findOverwritten(ctx)
}

// each sends one order to each server, and passes on the usable answers one at a time.
func (sv *survey) each(ctx context.Context, byServer map[uint32][]*subject, layers []uint32, got func(*subject, uint32, *packpb.ReplicaState)) {
	var work sync.WaitGroup
	var mu sync.Mutex
	for server, subjects := range byServer {
		o := &packpb.Survey{Layers: layers, Compress: subjects[0].compress, Discarded: sv.discarded}
		for _, s := range subjects {
			o.Replicas = append(o.Replicas, s.replica())
		}
		work.Go(func() {
			out, err := sv.order(ctx, server, &packpb.Order{Order: &packpb.Order_Survey{Survey: o}})
			mu.Lock()
			defer mu.Unlock()
			for i, state := range out.GetReplicas() {
				if err == nil && i < len(subjects) && state.Usable {
					got(subjects[i], server, state)
				}
			}
		})
	}
	work.Wait()
}

func (s *subject) conclude() {
	s.settled = s.settled && len(s.states) == len(s.members)
	s.clean, s.busy = true, !s.closed && uint64(len(s.members)) >= s.replicas
	for _, state := range s.states {
		s.busy = s.busy && !state.Clean // a rebuild puts only its target into the activity log
		s.clean, s.mixed = s.clean && state.Clean, s.mixed || state.Pack != s.states[s.members[0]].GetPack()
	}
	s.packs = slices.DeleteFunc(slices.Clone(s.recorded), func(p *packpb.Pack) bool { return len(s.users(p)) == 0 })
}

// users returns the members that read from a pack.
func (s *subject) users(p *packpb.Pack) []uint32 {
	return slices.DeleteFunc(slices.Clone(s.members), func(server uint32) bool { return s.states[server].GetPack() != p.Identity.Id })
}

// release deletes the packs that no member uses (PackRetire), unless they are stranded.
// Those only cease to be live.
func (sv *survey) release(ctx context.Context) error {
	if err := sv.unlockIntact(ctx); err != nil {
		return err
	}
	c := &packpb.Release{}
	hasty := sv.leader.LeftOut().Has(rules.PackRetire)
	for _, s := range sv.subjects {
		for _, p := range s.recorded {
			keep := p.Stranded() && !s.replaced
			if keep && !p.StillRead {
				continue
			}
			if users := len(s.users(p)); s.settled && users == 0 || hasty && users < len(s.members) {
				c.Packs = append(c.Packs, &packpb.Unused{Id: p.Identity.Id, Version: s.version, State: p.State, Keep: keep})
			}
		}
	}
	if len(c.Packs) == 0 {
		return nil
	}
	defer sv.recovery.Sweep()
	_, err := sv.commit(ctx, &packpb.Change{Change: &packpb.Change_Release{Release: c}})
	return err
}

// measure finds out how much data each chunk has. One member is asked, unless the table tells.
func (sv *survey) measure(ctx context.Context) {
	byServer := map[uint32][]*subject{}
	for _, s := range sv.subjects {
		switch {
		case !s.settled:
		case sv.untouched(s):
			s.live, s.measured = s.packs[0].DataSize, true
		case len(s.packs) > 0 || s.clean:
			server := s.members[int(s.key.Index)%len(s.members)]
			byServer[server] = append(byServer[server], s)
		}
	}
	sv.each(ctx, byServer, sv.layers, func(s *subject, _ uint32, state *packpb.ReplicaState) {
		s.own, s.live, s.compressed, s.measured = state.Own, state.Live, uint64(state.Compressed), true
		s.idle = time.Duration(state.IdleSeconds) * time.Second
	})
}

// untouched reports whether a chunk consists of its pack alone, and still needs all of its layers.
func (sv *survey) untouched(s *subject) bool {
	p := s.current()
	if p == nil || !s.states[s.members[0]].Empty {
		return false
	}
	standing, _ := slices.BinarySearch(sv.readable, p.TopLayer+1)
	return standing == int(p.Layers)
}
