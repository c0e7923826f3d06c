package leader

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"pstorage/meta/chunks/placement"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/chunks/topology"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

const (
	// maxAllocate is the most chunks of one allocation.
	maxAllocate = 1024
	// prepareWait is how long a server may take to create new replicas before the leader asks others
	// instead.
	prepareWait = 2 * time.Second
	// allocateRounds is how often the leader replaces servers that failed to create replicas.
	allocateRounds = 4
)

// allocation is one call of Allocate: chunk servers create the replicas first, then the leader
// commits them to the state machine.
type allocation struct {
	leader  *Leader
	file    *fsm.File
	epoch   uint64
	missing map[uint32][]topology.Place // chunk -> servers that have a replica now
	where   map[uint32]topology.Place
	failed  map[uint32]bool // servers not to be asked again
	asked   []asked
	awaited map[uint32]bool // chunks that a write waits for
	places  int
	domain  string // that places counts
	done    bool   // the replicas in missing are members

	forDiscard bool            // full servers take the replicas that fit nowhere else
	full       map[uint32]bool // the servers that were considered for that
}

// asked is the request to one server in one round.
type asked struct {
	session     *sessions.Session
	preparation *sessions.Preparation
	indices     []uint32
}

// Allocate creates chunks that do not exist yet. When it returns, their replicas are durable on the
// chunk servers.
func (l *Leader) Allocate(ctx context.Context, in *metapb.AllocateRequest) (*metapb.AllocateReply, error) {
	if err := errors.Join(checkClient(in.Client), l.checkVerified()); err != nil {
		return nil, Status(err)
	}
	if len(in.Indices) > maxAllocate {
		return nil, Status(invalid("cannot allocate %d chunks at once; the maximum is %d", len(in.Indices), maxAllocate))
	}
	unlock, err := l.allocating.lock(ctx, in.File, in.Indices)
	if err != nil {
		return nil, Status(err)
	}
	defer unlock()
	a, err := l.newAllocation(in)
	if err == nil && len(a.missing) > 0 {
		err = a.run(ctx, in.Client.Id)
	}
	if err != nil {
		return nil, Status(err)
	}
	out := &metapb.AllocateReply{}
	err = l.View(func(v *fsm.View) error {
		out.Chunks = chunksOf(v, in.File, in.Indices)
		out.Servers = l.members(v, out.Chunks)
		return nil
	})
	return out, Status(err)
}

// newAllocation finds out which of the requested chunks are missing.
func (l *Leader) newAllocation(in *metapb.AllocateRequest) (a *allocation, err error) {
	a = &allocation{leader: l, epoch: in.Epoch, missing: map[uint32][]topology.Place{}, where: map[uint32]topology.Place{}, failed: map[uint32]bool{},
		forDiscard: in.ForDiscard, full: map[uint32]bool{}, awaited: map[uint32]bool{}}
	for _, i := range in.Indices[max(0, len(in.Indices)-int(in.Awaited)):] {
		a.awaited[i] = true
	}
	err = l.View(func(v *fsm.View) error {
		if a.file, err = v.File(in.File); err != nil {
			return err
		}
		if !isHolder(a.file.Node, in.Client, in.Epoch) {
			return fmt.Errorf("file %d, epoch %d: %w", in.File, in.Epoch, fsm.ErrNotHolder)
		}
		absent, err := a.absent(v, in.Indices)
		if err != nil {
			return err
		}
		for _, i := range absent {
			a.missing[i] = nil
		}
		if in.ForDiscard { // a discard on a clone adds no data
			return nil
		}
		return l.licensed.admit(v, uint64(len(a.missing))*a.file.Policy.ChunkSize)
	})
	return a, err
}

// absent returns those of the chunks that do not exist.
func (a *allocation) absent(v *fsm.View, indices []uint32) (absent []uint32, err error) {
	var c fsm.Chunk
	for _, i := range indices {
		if uint64(i)*a.file.Policy.ChunkSize >= max(a.file.Node.Size, a.file.Node.Capacity) {
			return nil, invalid("%s has %d bytes, so chunk %d is out of range", a.file.Path, a.file.Node.Size, i)
		}
		if !v.Chunk(fsm.ChunkKey{File: a.file.ID, Index: i}, &c) {
			absent = append(absent, i)
		}
	}
	return absent, nil
}

// run chooses servers for all replicas, round by round, and commits them.
func (a *allocation) run(ctx context.Context, client []byte) (err error) {
	defer func() { a.release(errors.Is(err, ErrDeposed)) }()
	for range allocateRounds {
		picks := a.pick()
		if len(picks) == 0 {
			break
		}
		a.prepare(ctx, picks)
	}
	if a.leader.sessions.Deposed() { // not a shortage: the servers have moved to the next leader
		return ErrDeposed
	}
	for i, have := range a.missing {
		if len(have) < int(a.file.Policy.Min) {
			return a.shortage(i, len(have))
		}
	}
	return a.commit(ctx, client)
}

// shortage explains why a chunk did not get enough servers.
func (a *allocation) shortage(index uint32, have int) error {
	why := errTooFew
	if a.places >= int(a.file.Policy.Min) && a.onlyFullServersFailed() && !a.leader.awaitsServers() {
		why = errFull
	}
	if !a.leader.awaitsServers() {
		a.leader.reportOf(a.file.ID, "allocation-failed",
			fmt.Sprintf("cannot allocate %d replicas in separate failure domains (%s) for a client on %s: %v; failure domains available: %d",
				a.file.Policy.Min, a.domain, a.file.Node.Holder.GetHost(), why, have))
	}
	return fmt.Errorf("chunk %d of %s: %w: only %d of the required %d replicas can be placed, one per %s",
		index, a.file.Path, why, have, a.file.Policy.Min, a.domain)
}

func (a *allocation) onlyFullServersFailed() bool {
	for server := range a.failed {
		if !a.full[server] {
			return false
		}
	}
	return true
}

// awaitsServers tells whether some chunk server, which may have room, has not yet had the time to
// attach to this leader.
func (l *Leader) awaitsServers() (yes bool) {
	_ = l.View(func(v *fsm.View) error { // if this server does not lead any more, the answer does not matter
		yes = l.awaitsServersIn(v)
		return nil
	})
	return yes
}

func (l *Leader) awaitsServersIn(v *fsm.View) bool {
	return slices.ContainsFunc(v.Servers(), func(s *fsmpb.Server) bool { return !s.Dropped && !s.Releasing && l.sessions.MayComeBack(s.Id) })
}

// pick chooses a server for each missing replica, and returns the chunks by server.
func (a *allocation) pick() map[uint32][]uint32 {
	set := a.leader.Settings()
	all, reserve := a.leader.sessions.Candidates(set)
	broken := a.leader.sessions.Paths.Broken(a.file.Node.Holder.GetId())
	all, unreachable := broken.Split(all)
	reserve, unreachableReserve := broken.Split(reserve)
	all, domain := allocationCandidates(all, reserve, a.failed, a.file.Policy, set.StrictFailureDomain)
	if placement.Places(all, domain) < int(a.file.Policy.Min) {
		all = slices.Concat(all, unreachable, unreachableReserve)
	}
	all = slices.DeleteFunc(all, func(c placement.Candidate) bool { return a.failed[c.Server] })
	a.places, a.domain = max(a.places, placement.Places(all, domain)), domain
	for _, c := range all {
		a.where[c.Server] = c.Place
	}
	want := placement.WantOf(a.file.Policy, set.StrictFailureDomain)
	full := a.fullServers(all)
	picks := map[uint32][]uint32{}
	random := rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	for _, i := range a.indices() {
		have := slices.Clone(a.missing[i])
		for _, candidates := range [][]placement.Candidate{all, full} {
			for _, s := range placement.Pick(candidates, int(a.file.Policy.Norm)-len(have), want, have, random) {
				picks[s], have = append(picks[s], i), append(have, a.where[s])
			}
		}
	}
	return picks
}

// fullServers returns the full servers as candidates of equal weight, if the chunks are for a
// discard. Each server decides itself whether its reserve can spare an empty replica.
func (a *allocation) fullServers(all []placement.Candidate) (full []placement.Candidate) {
	for _, c := range all {
		if a.forDiscard && c.Free == 0 {
			c.Free, a.full[c.Server] = 1, true
			full = append(full, c)
		}
	}
	return full
}

// allocationCandidates adds the reserve if the minimum of replicas needs it, because the other
// servers are too few, are full, or have failed.
func allocationCandidates(all, reserve []placement.Candidate, failed map[uint32]bool, p fsm.Policy, strict bool) (_ []placement.Candidate, domain string) {
	usable := slices.DeleteFunc(slices.Clone(all), func(c placement.Candidate) bool { return c.Free == 0 || failed[c.Server] })
	if _, domain = placement.Replicas(all, p, strict); placement.Places(usable, domain) < int(p.Min) {
		all = append(all, reserve...)
	}
	return all, domain
}

func (a *allocation) indices() []uint32 {
	return slices.Sorted(maps.Keys(a.missing))
}

// prepare asks all chosen servers at once to create replicas, and waits for them.
func (a *allocation) prepare(ctx context.Context, picks map[uint32][]uint32) {
	wait, cancel := context.WithTimeout(ctx, prepareWait)
	defer cancel()
	var all []asked
	for server, indices := range picks {
		s := a.leader.sessions.Get(server)
		if s == nil {
			a.failed[server] = true
			continue
		}
		all = append(all, asked{s, s.Prepare(a.chunks(indices), true), indices})
	}
	a.asked = append(a.asked, all...)
	for _, p := range all {
		for i, err := range p.preparation.Wait(wait) {
			if err != nil {
				a.leader.log.Warn("cannot create a replica", "server", p.session.ID, "file", a.file.ID, "chunk", p.indices[i], "error", err)
				if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil { // the next one would wait as long
					a.leader.sessions.Unanswered(p.session.ID, sessions.Here)
				}
				a.failed[p.session.ID] = true
				continue
			}
			index := p.indices[i]
			a.missing[index] = append(a.missing[index], a.where[p.session.ID])
		}
	}
}

func (a *allocation) chunks(indices []uint32) (out []*metapb.PrepareChunk) {
	for _, i := range indices {
		out = append(out, &metapb.PrepareChunk{File: a.file.ID, Index: i, Blocks: a.file.Blocks(), Layers: a.file.Node.Layers, Epoch: a.epoch, Version: 1,
			ForDiscard: a.forDiscard, ForWrite: a.awaited[i]})
	}
	return out
}

func (a *allocation) commit(ctx context.Context, client []byte) error {
	c := &fsmpb.Allocate{File: a.file.ID, Epoch: a.epoch, Client: client}
	for _, i := range a.indices() {
		n := &fsmpb.NewChunk{Index: i}
		for _, t := range a.missing[i] {
			n.Servers = append(n.Servers, t.Server)
		}
		c.Chunks = append(c.Chunks, n)
	}
	r, err := propose[*fsm.Altered](ctx, a.leader, &fsmpb.Command{Command: &fsmpb.Command_Allocate{Allocate: c}})
	if err != nil {
		return err
	}
	for i := range r.Outcomes {
		if err := r.Outcomes[i].Err; err != nil && !errors.Is(err, fsm.ErrExists) {
			return err
		}
	}
	a.done = true
	a.leader.recovery.Allocated(r.Outcomes)
	return nil
}

// release lets go of the prepared replicas once each server has answered. The servers then remove
// those that did not become members. If the leader was deposed, it does not know which did: the
// next leader finds out when the servers attach.
func (a *allocation) release(deposed bool) {
	for _, p := range a.asked {
		var useless []fsm.ChunkKey
		for _, i := range p.indices {
			if !deposed && !(a.done && a.has(i, p.session.ID)) {
				useless = append(useless, fsm.ChunkKey{File: a.file.ID, Index: i})
			}
		}
		if len(useless) == 0 {
			p.preparation.Release()
			continue
		}
		go func() {
			p.preparation.Errs()
			p.preparation.Release()
			p.session.Remove(useless)
		}()
	}
}

func (a *allocation) has(index uint32, server uint32) bool {
	return slices.ContainsFunc(a.missing[index], func(t topology.Place) bool { return t.Server == server })
}
