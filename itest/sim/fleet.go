package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/cs/disk"
	"pstorage/cs/store"
	"pstorage/meta"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// FleetFaults remove chunk servers from the cluster, as an administrator does.
var FleetFaults = []Fault{
	{"a chunk server is released, and kept after all", aServer(func(s *Sim, r *rand.Rand, c *chunkServer) { s.release(r, c, longOutage) })},
	{"a chunk server is released", aServer(func(s *Sim, r *rand.Rand, c *chunkServer) { s.release(r, c, time.Minute) })},
}

// LostMetaFaults remove the disks of all metadata servers but one, from which the cluster is
// recovered.
var LostMetaFaults = []Fault{
	{"a metadata server is replaced", aMDS(func(s *Sim, _ *rand.Rand, m *mds) { s.replaceMeta(m) })},
	{"all metadata servers but one are lost", allMDS((*Sim).loseMeta)},
}

// BehindFaults are the same, but the remaining metadata server was away before, and lacks changes.
var BehindFaults = []Fault{{"all metadata servers but one that is behind are lost", allMDS((*Sim).loseMetaBehind)}}

// JournalFaults change the write journals of chunk servers, which are stopped for that. They need a
// run with Journals.
var JournalFaults = []Fault{
	{"a chunk server's journal is changed", aServer(func(s *Sim, r *rand.Rand, c *chunkServer) { s.rejournal(r, c, false) })},
	{"a chunk server loses power, and its journal is changed", aServer(func(s *Sim, r *rand.Rand, c *chunkServer) { s.rejournal(r, c, true) })},
}

// rejournal gives a server a write journal, or removes the one that it has. Mostly the server is
// killed first.
func (s *Sim) rejournal(r *rand.Rand, c *chunkServer, power bool) {
	s.end(c, power)
	for range 1 + r.IntN(4) {
		c.disk.KillIn(1<<r.IntN(14), func() {})
		err := c.changeJournal(r)
		s.trace.logf(c.name, "changes its journal: %v", err)
		c.disk.Kill()
		c.disk.Restart(power)
	}
	s.must(c.back())
}

func (c *chunkServer) changeJournal(r *rand.Rand) error {
	at := c.dir + "/store"
	info, err := store.Journal(c.disk, at)
	switch {
	case err != nil:
		return err
	case info == nil:
		return store.AddJournal(c.disk, at, c.dir+"/journal", store.MinJournal)
	case errors.Is(info.Damage, disk.ErrDead):
		return info.Damage
	case info.Damage != nil:
		c.s.wrong("%s: the journal is damaged: %v", c.name, info.Damage)
		return info.Damage
	case r.IntN(2) == 0:
		return store.ResizeJournal(c.disk, at, store.MinJournal)
	}
	return store.DropJournal(c.disk, at)
}

// release has the replicas of a server moved away. If that takes too long, the server stays.
// Otherwise a server with a new disk replaces it.
func (s *Sim) release(r *rand.Rand, c *chunkServer, limit time.Duration) {
	if err := s.remove(c, metapb.RemoveServersRequest_RELEASE); err != nil { // an earlier request may have succeeded
		s.trace.logf(c.name, "released: %v", err)
	}
	within(r, 100*time.Millisecond, limit)
	left := false
	s.untilDone(c.name, "kept", func() error {
		err := s.remove(c, metapb.RemoveServersRequest_CANCEL)
		if left = status.Code(err) == codes.FailedPrecondition; left {
			return nil
		}
		return err
	})
	if left {
		s.replace(c)
	}
}

// untilDone repeats do until it succeeds, whatever faults there are. It returns false if that takes
// too long, or the run has findings already.
func (s *Sim) untilDone(who, what string, do func() error) bool {
	err := s.await(healthTimeout, who+": "+what, func() string {
		err := do()
		s.trace.logf(who, "%s: %v", what, err)
		if err != nil {
			return err.Error()
		}
		return ""
	})
	s.must(err)
	return err == nil
}

func (s *Sim) remove(c *chunkServer, action metapb.RemoveServersRequest_Action) error {
	return s.ask(func(ctx context.Context, m metapb.MetaClient) error {
		_, err := m.RemoveServers(ctx, &metapb.RemoveServersRequest{Ids: []uint32{c.id}, Action: action})
		return err
	})
}

// ask sends one question to the metadata servers, as an administrator.
func (s *Sim) ask(question func(context.Context, metapb.MetaClient) error) error {
	m, err := s.metaClient("admin")
	if err != nil {
		return err
	}
	defer m.Close()
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	return question(ctx, m)
}

// replace creates a new server on the machine of one that has left the cluster.
func (s *Sim) replace(c *chunkServer) {
	c.stop(false)
	s.net.powerOn(c.name)
	s.net.begin(c.name)
	if s.untilDone(c.name, "has a new disk", c.create) {
		s.must(c.start())
	}
}

// allMDS applies a fault to the metadata servers, if no other fault has stopped one of them.
func allMDS(what func(*Sim, *rand.Rand)) func(*Sim, *rand.Rand) {
	return func(s *Sim, r *rand.Rand) {
		for _, m := range s.mds {
			if !s.broken.take(m.name) {
				return
			}
			defer s.broken.give(m.name)
		}
		what(s, r)
	}
}

// loseMeta ends all metadata servers. The one with the longest log goes on alone, and others join
// it again. It has all committed entries, so nothing may be lost.
func (s *Sim) loseMeta(r *rand.Rand) {
	s.look()
	for _, m := range s.mds {
		m.stop()
	}
	s.recoverMeta(r, s.furthest())
}

// loseMetaBehind lets a metadata server go on alone that was away before. The chunk servers know of
// the changes that it lacks. But it cannot be sure that they know all of them, so clients may be
// told that unflushed writes are lost.
func (s *Sim) loseMetaBehind(r *rand.Rand) {
	left := s.mds[r.IntN(len(s.mds))]
	left.stop()
	within(r, 10*time.Millisecond, longOutage)
	since := s.look()
	s.loseUnflushed(since)
	for _, m := range s.mds {
		m.stop()
	}
	s.recoverMeta(r, left)
	s.losses.restored()
	s.loseUnflushed(since)
}

// recoverMeta lets one metadata server go on alone, if it can, and others join it. It accepts the
// result.
func (s *Sim) recoverMeta(r *rand.Rand, left *mds) {
	s.rejoinAllBut(s.recoverAlone(r, left))
	s.untilDone("admin", "accepts the recovery", s.acceptRecovery)
}

func (s *Sim) acceptRecovery() error {
	m, err := s.metaClient("admin")
	if err != nil {
		return err
	}
	defer m.Close()
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	review, err := metapb.NewReviewsClient(m).GetReview(ctx, &metapb.GetReviewRequest{})
	if err == nil {
		_, err = metapb.NewReviewsClient(m).AcceptReview(ctx, &metapb.AcceptReviewRequest{Id: review.Id})
	}
	return err
}

// recoverAlone returns the recovered server. No other can join it while a chunk server is down.
func (s *Sim) recoverAlone(r *rand.Rand, left *mds) *mds {
	within(r, 10*time.Millisecond, longOutage)
	err := meta.Recover(left.dir)
	if errors.Is(err, fsm.ErrUnknownMember) { // it has just joined, and has no data yet
		left = s.furthest()
		err = meta.Recover(left.dir)
	}
	s.trace.logf(left.name, "recovered: %v", err)
	s.must(err)
	s.must(left.start())
	return left
}

func (s *Sim) rejoinAllBut(left *mds) {
	for _, m := range s.mds {
		if m != left {
			m.rejoin()
		}
	}
}

// replaceMeta replaces a metadata server with a new one, unless too few would be left. The old one
// runs until it is removed, as the others may have no vote yet.
func (s *Sim) replaceMeta(m *mds) {
	s.look()
	state, err := meta.Dump(m.dir, false)
	s.must(err)
	s.untilDone(m.name, "removed", func() error {
		err := s.ask(func(ctx context.Context, c metapb.MetaClient) error {
			_, err := c.RemoveMds(ctx, &metapb.RemoveMdsRequest{Id: state.Server.ID})
			return err
		})
		if c := status.Code(err); c == codes.FailedPrecondition || c == codes.NotFound { // it is needed, or an earlier request has succeeded
			return nil
		}
		return err
	})
	removed := false
	s.view(func(v *fsm.View) { _, err := v.Member(state.Server.ID); removed = err != nil })
	if removed {
		m.stop()
		m.rejoin()
	}
}

// furthest returns the metadata server with the longest log.
func (s *Sim) furthest() (best *mds) {
	var limit *meta.StateRaft
	for _, m := range s.mds {
		state, err := meta.Dump(m.dir, false)
		if err != nil {
			s.wrong("%s: %v", m.name, err)
			continue
		}
		if l := &state.Raft; best == nil || l.Term > limit.Term || l.Term == limit.Term && l.Index > limit.Index {
			best, limit = m, l
		}
	}
	return best
}

// rejoin creates a new metadata server on the machine, as soon as the others admit one.
func (m *mds) rejoin() {
	m.s.net.begin(m.name)
	m.dir = filepath.Join(m.s.dir, fmt.Sprintf("%s-%d", m.name, m.s.history.tick()))
	joined := m.s.untilDone(m.name, "joins", func() error {
		ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
		defer cancel()
		return m.create(ctx, false)
	})
	if joined {
		m.s.must(m.start())
	}
}
