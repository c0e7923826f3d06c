package sessions

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// far is a session whose chunk server is the test.
func far(t *testing.T) (*Session, context.CancelFunc) {
	t.Helper()
	r := NewRegistry(table(t), slog.New(slog.DiscardHandler), func() {})
	s := newSession(r, &metapb.Register{Id: 1025, Incarnation: 1})
	if err := r.enter(s, nil); err != nil {
		t.Fatal(err)
	}
	s.admitted.Store(true)
	go s.runQueue()
	return s, func() { s.End(ErrGone); r.leave(s) }
}

// occupied is far with a command under way: further requests wait in the queue until that is
// answered.
func occupied(t *testing.T) (s *Session, answer func(), end context.CancelFunc) {
	t.Helper()
	s, end = far(t)
	s.BumpVersions(chunksAt(0), false)
	under := next(t, s)
	return s, func() { s.result(&metapb.Result{Id: under.Id}) }, end
}

// next takes the next command to the server.
func next(t *testing.T, s *Session) *metapb.Command {
	t.Helper()
	synctest.Wait()
	select {
	case m := <-s.out:
		return m.GetCommand()
	default:
		t.Fatal("no command")
		return nil
	}
}

// about lists the chunks of a command.
func about(c *metapb.Command) (out []uint32) {
	for _, p := range c.GetPrepare().GetChunks() {
		out = append(out, p.Index)
	}
	return append(out, indices(slices.Concat(c.GetBumpVersions().GetChunks(), c.GetPromote().GetChunks(), c.GetRemove().GetChunks()))...)
}

func none(t *testing.T, s *Session) {
	t.Helper()
	synctest.Wait()
	select {
	case m := <-s.out:
		t.Fatalf("%v is sent", m)
	default:
	}
}

func chunksAt(indices ...uint32) (out []*metapb.ChunkAt) {
	for _, i := range indices {
		out = append(out, &metapb.ChunkAt{File: 16, Index: i, Version: 2})
	}
	return out
}

func TestCommandsOfTheQueueFollowOneAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, end := far(t)
		defer end()
		first := s.BumpVersions(chunksAt(0), false)
		synctest.Wait()
		second, third := s.BumpVersions(chunksAt(1, 2), false), s.BumpVersions(chunksAt(3), false)
		fourth := s.Promote(chunksAt(4), false)
		c := next(t, s)
		none(t, s)
		s.result(&metapb.Result{Id: c.Id})
		if errs := first.Errs(); len(errs) != 1 || errs[0] != nil {
			t.Fatal(errs)
		}
		c = next(t, s)
		if n := len(c.GetBumpVersions().GetChunks()); n != 3 {
			t.Fatalf("%d chunks in one command, want those of both that waited", n)
		}
		s.result(&metapb.Result{Id: c.Id, Errors: []string{"", "no such replica", ""}})
		if errs := second.Errs(); errs[0] != nil || errs[1] == nil {
			t.Errorf("%v", errs)
		}
		if errs := third.Errs(); errs[0] != nil {
			t.Errorf("%v", errs)
		}
		c = next(t, s)
		s.result(&metapb.Result{Id: c.Id, Error: "input/output error"})
		var said *CommandError
		if errs := fourth.Errs(); !errors.As(errs[0], &said) {
			t.Errorf("%v", errs)
		}
	})
}

// A client waits to write new chunks, while thousands of replicas are rebuilt onto a server that
// has come back.
func TestNewChunksGoBeforeRebuildsButNotBeforeWhatConcernsThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, answer, end := occupied(t)
		defer end()
		s.Prepare([]*metapb.PrepareChunk{{File: 17, Index: 1, Version: 3, Syncing: true}}, false)
		s.Remove([]fsm.ChunkKey{{File: 17, Index: 5}})
		s.Prepare([]*metapb.PrepareChunk{{File: 17, Index: 2, Version: 3, Syncing: true}}, false)
		s.Prepare([]*metapb.PrepareChunk{{File: 17, Index: 6, Version: 1}}, true)
		s.Prepare([]*metapb.PrepareChunk{{File: 17, Index: 5, Version: 1}}, true)
		answer()
		for i, want := range [][]uint32{{6}, {1, 2}, {5}, {5}} {
			c := next(t, s)
			if removes := c.GetRemove() != nil; !slices.Equal(about(c), want) || removes != (i == 2) {
				t.Errorf("command %d: %v, want chunks %v", i, c, want)
			}
			s.result(&metapb.Result{Id: c.Id})
		}
	})
}

func TestUrgentRebuildsGoBeforeOthersStepByStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, answer, end := occupied(t)
		defer end()
		s.Promote(chunksAt(1), false)
		s.BumpVersions(chunksAt(2, 3), false)
		s.Promote(chunksAt(4), true)
		s.Promote(chunksAt(3), true) // not before its bump
		s.BumpVersions(chunksAt(5), true)
		answer()
		for i, want := range []uint32{4, 5, 1, 2, 3} {
			c := next(t, s)
			if about(c)[0] != want {
				t.Errorf("command %d: %v, want chunk %d", i, c, want)
			}
			s.result(&metapb.Result{Id: c.Id})
		}
	})
}

func TestCommandsAreMergedButPassNoneAboutTheSameChunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, answer, end := occupied(t)
		defer end()
		s.Promote(chunksAt(1), false)
		s.BumpVersions(chunksAt(2), false)
		s.Promote(chunksAt(3), false)
		s.Promote(chunksAt(2), false)
		s.Promote(chunksAt(4), false)
		s.BumpVersions(chunksAt(3), false)
		answer()
		for i, want := range [][]uint32{{1, 3, 4}, {2, 3}, {2}} {
			c := next(t, s)
			if bumps := c.GetBumpVersions() != nil; !slices.Equal(about(c), want) || bumps != (i == 1) {
				t.Errorf("command %d: %v, want chunks %v", i, c, want)
			}
			s.result(&metapb.Result{Id: c.Id})
		}
		none(t, s)
	})
}

func TestAQueueThatIsNotAnsweredEndsTheSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, end := far(t)
		defer end()
		p, q := s.BumpVersions(chunksAt(0), false), s.Promote(chunksAt(1), false)
		time.Sleep(queueTimeout + time.Millisecond)
		synctest.Wait()
		if s.Up() || p.Errs()[0] == nil || q.Errs()[0] == nil {
			t.Errorf("up %v, %v, %v", s.Up(), p.Errs(), q.Errs())
		}
	})
}

// A server that fails may have a hundred thousand replicas of one volume. It could not answer a
// command for all of them in time, and that would end the session.
func TestServersHearOfManyChangesStepByStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, end := far(t)
		defer end()
		var outcomes []fsm.Outcome
		for i := range uint32(6*maxMerge + 1) {
			outcomes = append(outcomes, fsm.Outcome{Key: fsm.ChunkKey{File: 17, Index: i},
				Before: fsm.Chunk{Version: 1, Insync: []uint32{1025, 1026}}, Chunk: fsm.Chunk{Version: 2, Insync: []uint32{1025 + i%2}}})
		}
		s.registry.Publish(outcomes)
		for left := len(outcomes); left > 0; {
			c := next(t, s)
			n := len(c.GetBumpVersions().GetChunks()) + len(c.GetDemote().GetChunks())
			if n > maxMerge {
				t.Errorf("%d chunks in one command, at most %d", n, maxMerge)
			}
			left -= n
			s.result(&metapb.Result{Id: c.Id})
		}
	})
}

// A Demote or Remove from before a Prepare must not affect the prepared replica.
func TestWhatIsBeingPreparedIsNotDiscarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, end := far(t)
		defer end()
		k := fsm.ChunkKey{File: 16, Index: 4} // 1025 is no member of it
		p := s.Prepare([]*metapb.PrepareChunk{{File: 16, Index: 4, Version: 3, Syncing: true}}, false)
		c := next(t, s)
		s.result(&metapb.Result{Id: c.Id})
		if kept, _ := s.Remove([]fsm.ChunkKey{k}); len(kept) != 0 {
			t.Error("it is removed")
		}
		if kept, _ := s.Demote([]fsm.ChunkKey{k}); len(kept) != 0 {
			t.Error("it is demoted")
		}
		none(t, s)
		p.Release()
		if kept, _ := s.Remove([]fsm.ChunkKey{k, {File: 16, Index: 0}}); len(kept) != 1 || kept[0] != k {
			t.Errorf("%v are removed; a member's replica never is", kept)
		}
	})
}

func TestAMembersReplicaIsNotPreparedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, end := far(t)
		defer end()
		p := s.Prepare([]*metapb.PrepareChunk{{File: 16, Index: 0, Version: 2, Syncing: true}}, false)
		if err := p.Errs()[0]; !errors.Is(err, ErrMember) {
			t.Errorf("%v, want ErrMember", err)
		}
		none(t, s)
	})
}

type fixedTerm struct {
	State
	ended bool
}

func (t fixedTerm) Ended() bool { return t.ended }

func TestPreparingAMemberIsABugOnlyWhileTheServerLeads(t *testing.T) {
	for ended, want := range map[bool]error{false: ErrMember, true: ErrClosed} {
		var log strings.Builder
		r := NewRegistry(fixedTerm{table(t), ended}, slog.New(slog.NewTextHandler(&log, nil)), func() {})
		s := newSession(r, &metapb.Register{Id: 1025})
		err := s.Prepare([]*metapb.PrepareChunk{{File: 16, Index: 0, Version: 1}}, true).Errs()[0]
		if !errors.Is(err, want) || len(s.queue) > 0 {
			t.Errorf("term ended %v: got %v and %d commands, want %v and none", ended, err, len(s.queue), want)
		}
		if asserted := strings.Contains(log.String(), "assertion failed"); asserted == ended {
			t.Errorf("term ended %v: logged %q", ended, log.String())
		}
	}
}

func TestACommandIsWaitedForAsLongAsTheServerSaysThatItGoesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, end := far(t)
		defer end()
		done := make(chan error)
		go func() {
			_, err := s.Do(context.Background(), &metapb.Command{Command: &metapb.Command_Pull{Pull: &metapb.Pull{}}}, time.Second)
			done <- err
		}()
		c := next(t, s)
		for range 10 {
			time.Sleep(900 * time.Millisecond)
			s.progress(&metapb.Progress{Id: c.Id})
		}
		select {
		case err := <-done:
			t.Fatalf("given up: %v", err)
		default:
		}
		if err := <-done; !errors.Is(err, ErrTimeout) {
			t.Errorf("silent for a second: %v", err)
		}
		s.result(&metapb.Result{Id: c.Id}) // too late, and harmless
	})
}

func TestACommandTimesOutOnlyWithoutProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, end := far(t)
		defer end()
		p := s.BumpVersions(chunksAt(0), false)
		id := next(t, s).Id
		for _, of := range []uint64{0, 0, id, id} { // first of the admission
			time.Sleep(queueTimeout - time.Second)
			s.progress(&metapb.Progress{Id: of})
		}
		if err := s.reason(); err != nil {
			t.Fatal(err)
		}
		if err := p.Errs()[0]; !errors.Is(err, ErrTimeout) {
			t.Errorf("%v, want a timeout", err)
		}
	})
}
