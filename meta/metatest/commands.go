package metatest

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"google.golang.org/grpc"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/scrubpb"
)

// Stream is the leader's end of a chunk server's connection.
type Stream = grpc.BidiStreamingServer[metapb.FromServer, metapb.ToServer]

// command executes one command and answers. Pulls, clearings, verifications and merges run in
// goroutines of their own.
func (s *process) command(p *pipe, c *metapb.Command, work *sync.WaitGroup) {
	switch c.Command.(type) {
	case *metapb.Command_Pull, *metapb.Command_ClearUnverified, *metapb.Command_CatchUp,
		*metapb.Command_Verify, *metapb.Command_Mend, *metapb.Command_Merge, *metapb.Command_Examine:
		work.Go(func() { s.answer(p, c) })
		return
	}
	s.answer(p, c)
}

// BadLeft is the error of a repair that has left so many bad blocks.
type BadLeft uint64

func (n BadLeft) Error() string { return fmt.Sprintf("%d bad blocks are left", uint64(n)) }

// ErrSource is the error of a pull or a clearing if another server has failed, not the one that
// executes it.
var ErrSource = errors.New("the source does not answer")

func (s *process) answer(p *pipe, c *metapb.Command) {
	if s.hangs() {
		return
	}
	s.mu.Lock()
	hook := s.hook
	s.mu.Unlock()
	r := &metapb.Result{Id: c.Id}
	var err error
	if hook != nil {
		s.c.observations.Load() // see observe
		err = hook(c)
	}
	if p.ctx.Err() != nil {
		return
	}
	if err != nil {
		r.Error, r.SourceFailed = err.Error(), errors.Is(err, ErrSource)
		if left, ok := errors.AsType[BadLeft](err); ok {
			r.Left = uint64(left)
		}
	} else if c.GetClearUnverified().GetProvenOnly() && s.Torn.Load() {
		r.Errors, r.Left = []string{""}, 1
	} else {
		r.Errors = s.do(c)
		if m := c.GetRevive(); m != nil {
			r.Revived = s.revive(m)
		}
		if m := c.GetExamine(); m != nil { // all replicas are equal
			r.Examined = &scrubpb.Examined{Digests: make([][]byte, len(m.Ranges))}
		}
	}
	s.mu.Lock()
	s.commands = append(s.commands, c)
	s.mu.Unlock()
	s.say(p, &metapb.FromServer{Message: &metapb.FromServer_Result{Result: r}})
}

// do executes a command, and checks the rules that must hold when it arrives.
func (s *Server) do(c *metapb.Command) (errs []string) {
	switch {
	case c.GetPrepare() != nil:
		for _, ch := range c.GetPrepare().Chunks {
			errs = append(errs, s.prepare(ch))
		}
	case c.GetPrepareLost() != nil:
		for _, ch := range c.GetPrepareLost().Chunks {
			errs = append(errs, s.prepare(ch))
			s.update(&metapb.ChunkAt{File: ch.File, Index: ch.Index}, func(r *Replica) { r.Lost = true })
		}
	case c.GetBumpVersions() != nil:
		for _, ch := range c.GetBumpVersions().Chunks {
			errs = append(errs, s.update(ch, func(r *Replica) { r.Version = max(r.Version, ch.Version) }))
		}
	case c.GetDemote() != nil:
		for _, ch := range c.GetDemote().Chunks {
			s.notMember(keyOf(ch), "is demoted")
			errs = append(errs, s.update(ch, func(r *Replica) { r.State = sessions.StateStale }))
		}
	case c.GetRemove() != nil:
		for _, ch := range c.GetRemove().Chunks {
			s.notMember(keyOf(ch), "is removed")
			s.Lose(keyOf(ch))
			errs = append(errs, "")
		}
	case c.GetPull() != nil:
		errs = []string{s.pull(c.GetPull())}
	case c.GetPromote() != nil:
		for _, ch := range c.GetPromote().Chunks {
			errs = append(errs, s.promote(ch))
		}
	case c.GetClearUnverified().GetTrial():
		errs = []string{""}
	case c.GetClearUnverified() != nil:
		errs = []string{s.clear(c.GetClearUnverified())}
	case c.GetCatchUp() != nil:
		errs = []string{s.catchUp(c.GetCatchUp().Pull)}
	case c.GetAllowFlush() != nil:
		for _, ch := range c.GetAllowFlush().Lost {
			s.update(ch, func(r *Replica) { r.LossRecorded = true })
		}
		for _, ch := range c.GetAllowFlush().Intact {
			errs = append(errs, s.allowFlush(keyOf(ch)))
		}
	case c.GetMend() != nil:
		errs = []string{s.update(c.GetMend().Chunk, func(r *Replica) { r.Damaged = false })}
	}
	return errs
}

// promote accepts only the exact version of the replica, as a chunk server does.
func (s *Server) promote(ch *metapb.ChunkAt) string {
	if have := s.Replica(keyOf(ch)).Version; have != ch.Version {
		return fmt.Sprintf("stale version: the replica's is %d", have)
	}
	return s.update(ch, func(r *Replica) { r.State = sessions.StateInSync })
}

func (s *Server) update(ch *metapb.ChunkAt, change func(*Replica)) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	r, ok := s.replicas[keyOf(ch)]
	if !ok {
		return "no such replica"
	}
	change(&r)
	s.replicas[keyOf(ch)] = r
	return ""
}

func (s *Server) record(k fsm.ChunkKey) (c fsm.Chunk, ok bool) {
	_ = s.c.Machine.View(func(v *fsm.View) error { ok = v.Chunk(k, &c); return nil })
	return c, ok
}

func (s *Server) notMember(k fsm.ChunkKey, what string) {
	if c, ok := s.record(k); ok && c.Member(s.ID) {
		s.c.T.Errorf("server %d: a member's replica of %v %s: %+v", s.ID, k, what, c)
	}
}

// prepare checks R7prepare: the server is no member yet.
func (s *Server) prepare(ch *metapb.PrepareChunk) string {
	k := keyOf(ch)
	if c, ok := s.record(k); ok && c.Member(s.ID) {
		s.c.T.Errorf("R7prepare: server %d prepares %v version %d when it is %+v", s.ID, k, ch.Version, c)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	state := uint32(sessions.StateInSync)
	if ch.Syncing {
		state = sessions.StateSyncing
	}
	s.replicas[k] = Replica{Version: ch.Version, State: state, Epoch: ch.Epoch}
	return ""
}

// pull checks R7bump: every in-sync replica that is up has the version already, and the chunk is
// reconciled (R7lease).
func (s *Server) pull(p *metapb.Pull) string {
	k := keyOf(p.Chunk)
	c, _ := s.record(k)
	if c.Version != p.Chunk.Version || !slices.Contains(c.Syncing, s.ID) {
		return "not syncing at this version"
	}
	for _, id := range c.Insync {
		other := s.c.servers[id]
		if v := other.Replica(k).Version; v < p.Chunk.Version && (other.running() || id == p.Source) {
			s.c.T.Errorf("R7bump: server %d pulls %v at version %d, server %d is at %d", s.ID, k, p.Chunk.Version, id, v)
		}
	}
	_ = s.c.Machine.View(func(v *fsm.View) error {
		if f, err := v.File(k.File); err != nil || !f.Reconciled() && !s.c.Leader().ReconciledChunk(k, f.Node.Epoch) || s.Replica(k).Epoch != f.Node.Epoch {
			s.c.T.Errorf("R7lease: server %d, prepared at epoch %d, pulls %v, which is not reconciled at that (%v)", s.ID, s.Replica(k).Epoch, k, err)
		}
		return nil
	})
	if s.Replica(k).State != sessions.StateSyncing {
		return "not prepared"
	}
	return ""
}

// clear checks R6confirm and R6prefer: every replica in sync is unverified, and none is better than
// this one.
func (s *Server) clear(a *metapb.ClearUnverified) string {
	k := keyOf(a.Chunk)
	c, _ := s.record(k)
	mine := s.Replica(k).Cause
	for _, id := range c.Insync {
		other := s.c.servers[id]
		dropped := false
		_ = s.c.Machine.View(func(v *fsm.View) error { dropped = v.Server(id).GetDropped(); return nil })
		if up, r := other.running(), other.Replica(k); !dropped && (!up || r.Cause < mine) {
			s.c.T.Errorf("R6: server %d (cause %d) is made the source of %v; server %d has %d, up %v", s.ID, mine, k, id, r.Cause, up)
		}
	}
	if !slices.Contains(c.Insync, s.ID) {
		return errors.New("not in sync").Error()
	}
	return s.update(a.Chunk, func(r *Replica) {
		r.State, r.Cause, r.Version = sessions.StateInSync, sessions.CauseNone, max(r.Version, a.Chunk.Version)
	})
}

// catchUp checks R6renew: the replica and its source have the version already.
func (s *Server) catchUp(p *metapb.Pull) string {
	k := keyOf(p.Chunk)
	source := s.c.servers[p.Source].Replica(k)
	if source.Cause != sessions.CauseNone || source.Version != p.Chunk.Version || s.Replica(k).Version != p.Chunk.Version {
		return "the source is unverified, or the versions differ"
	}
	return s.update(p.Chunk, func(r *Replica) { r.Cause, r.LossRecorded = sessions.CauseNone, false })
}

func (s *Server) allowFlush(k fsm.ChunkKey) string {
	if r := s.Replica(k); r.Cause > sessions.CauseProcessDied && !r.LossRecorded {
		return "the replica is unverified"
	}
	return ""
}

func (s *Server) running() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.runs) > 0
}

// Describe names a command, for tests.
func Describe(c *metapb.Command) string {
	return fmt.Sprintf("%T", c.Command)[len("*metapb.Command_"):]
}
