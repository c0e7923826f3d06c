package recovery_test

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
	"pstorage/meta/scrubpb"
)

// If the source dies, it was often one of two replicas in sync, and writers wait for the rebuild.
func TestASourceThatFailsIsNotHeldAgainstTheTarget(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		failed := map[uint32]bool{}
		var mu sync.Mutex
		c.returns(t, func(m *metapb.Command) error {
			mu.Lock()
			defer mu.Unlock()
			if p := m.GetPull(); p != nil && !failed[p.Chunk.Index] {
				failed[p.Chunk.Index] = true
				return metatest.ErrSource
			}
			return nil
		})
		c.Within(500*time.Millisecond, "rebuilt", func() bool { return c.whole(0, 1, 2) })
	})
}

// A chunk whose rebuild has ended, with or without success, does not wait for the rest of its
// batch.
func TestARebuildIsRepeatedWhileItsBatchGoesOn(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		hold, failed := make(chan struct{}), false
		var mu sync.Mutex
		c.returns(t, func(m *metapb.Command) error {
			p := m.GetPull()
			if p == nil {
				return nil
			}
			if p.Chunk.Index == 0 {
				<-hold
			}
			mu.Lock()
			defer mu.Unlock()
			if p.Chunk.Index == 1 && !failed {
				failed = true
				return metatest.ErrSource
			}
			return nil
		})
		c.Within(500*time.Millisecond, "the chunk is whole again", func() bool { return len(c.Chunk(c.v.File, 1).Insync) == 3 })
		close(hold)
		c.Within(time.Second, "all are", func() bool { return c.whole(0, 1, 2) })
	})
}

// If only the target cannot reach any source, recovery tries it less and less often.
func TestATargetThatReachesNoSourceIsLeftAloneInTheEnd(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.returns(t, func(m *metapb.Command) error {
			if m.GetPull() != nil {
				return metatest.ErrSource
			}
			return nil
		})
		time.Sleep(time.Minute)
		pulls := c.s[2].Commands(func(m *metapb.Command) bool { return m.GetPull() != nil })
		if pulls < 5*chunks || pulls > 15*chunks {
			t.Errorf("%d pulls of %d chunks in a minute", pulls, chunks)
		}
	})
}

func TestAReplicaWithATornJournalOnlyHelpsTheSource(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		keys := metatest.Keys(c.v.File, chunks)
		for i, torn := range []uint32{sessions.CauseTornJournal, 0, sessions.CauseTornJournal} {
			c.s[i].Crash(sessions.CauseMachineDied|torn, keys...)
		}
		for _, s := range c.s {
			s.Start()
		}
		c.Within(5*time.Second, "all in sync again", func() bool { return c.s[0].Replica(keys[0]).Cause == 0 && c.whole(0, 1, 2) })
		if n := c.s[1].Commands(func(m *metapb.Command) bool { return len(m.GetClearUnverified().GetOthers()) == 2 }); n != chunks {
			t.Errorf("server 1 became the source of %d chunks with two helpers, want %d", n, chunks)
		}
	})
}

func TestBlocksThatASourceKeepsWithoutProofRaiseAWarningUntilItIsAcknowledged(t *testing.T) {
	for _, torn := range []bool{false, true} {
		play(t, func(t *testing.T, c *scene) {
			warned := func() (found bool) {
				_ = c.Leader().View(func(v *fsm.View) error { found = slices.Contains(v.LostWrites().Torn(), c.v.File); return nil })
				return found
			}
			keys := metatest.Keys(c.v.File, chunks)
			for _, s := range c.s {
				s.Torn.Store(torn)
				s.Crash(sessions.CauseProcessDied, keys...)
			}
			for _, s := range c.s {
				s.Start()
			}
			c.Within(10*time.Second, "all in sync again", func() bool { return c.s[0].Replica(keys[0]).Cause == 0 && c.whole(0, 1, 2) })
			time.Sleep(10 * time.Second)
			list, err := c.Leader().ListEvents(t.Context(), &metapb.ListEventsRequest{Least: metapb.Event_WARNING})
			logged := slices.ContainsFunc(list.GetEvents(), func(e *metapb.Event) bool {
				return e.Code == "torn-blocks-kept" && slices.Equal(e.Objects, []string{"f"})
			})
			if err != nil || logged != torn || warned() != torn {
				t.Errorf("torn %v: recorded %v, events %v, %v", torn, warned(), list, err)
			}
			if _, err := c.Leader().Scrubs().Losses.Acknowledge(t.Context(), "/"); err != nil || warned() {
				t.Errorf("the warning stays: %v", err)
			}
		})
	}
}

func TestAPowerCutWhileASourceWaitsIsRecordedAsALoss(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		for _, cause := range []uint32{sessions.CauseProcessDied, sessions.CauseMachineDied} {
			for _, s := range c.s {
				s.Crash(cause, metatest.Keys(c.v.File, 1)...)
				s.Hook(func(m *metapb.Command) error {
					if m.GetClearUnverified() != nil {
						return metatest.ErrSource
					}
					return nil
				})
			}
			for _, s := range c.s {
				s.Start()
			}
			time.Sleep(5 * time.Second)
		}
		if got := c.Chunk(c.v.File, 0).Losses; got != 1 {
			t.Errorf("%d losses are on record, want 1", got)
		}
	})
}

func TestARestartDuringVerificationRepeatsThePermissionToFlushButNotTheLoss(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		for round := range 2 {
			var stopped sync.WaitGroup
			var allowed atomic.Int32
			for _, s := range c.s {
				stopped.Go(func() { s.Crash(sessions.CauseMachineDied, metatest.Keys(c.v.File, 1)...) })
			}
			stopped.Wait()
			for _, s := range c.s {
				s.Hook(func(m *metapb.Command) error {
					allowed.Add(int32(len(m.GetAllowFlush().GetLost())))
					if m.GetClearUnverified() != nil && round == 0 {
						time.Sleep(4 * time.Second)
						return metatest.ErrSource
					}
					return nil
				})
				s.Start()
			}
			time.Sleep(2 * time.Second)
			if losses := c.Chunk(c.v.File, 0).Losses; losses != 1 || allowed.Load() != 3 {
				t.Errorf("round %d: %d losses, and flushes may pass %d replicas", round, losses, allowed.Load())
			}
		}
		time.Sleep(time.Second) // the hooks return
	})
}

func TestARebuildTriesAnotherSourceAfterAFailure(t *testing.T) {
	for bad := range 2 {
		play(t, func(t *testing.T, c *scene) {
			c.returns(t, func(m *metapb.Command) error {
				if p := m.GetPull(); p != nil && p.Source == c.s[bad].ID {
					return metatest.ErrSource
				}
				return nil
			})
			c.Within(time.Second, "rebuilt", func() bool { return c.whole(0, 1, 2) })
			if pulls := c.s[2].Commands(func(m *metapb.Command) bool { return m.GetPull() != nil }); pulls > 2*chunks {
				t.Errorf("%d pulls of %d chunks", pulls, chunks)
			}
		})
	}
}

func TestABlockedChunkTriesEachTargetOnceBeforeItRepeatsOne(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.recovery_streams", "64") // otherwise the chunks queue in any order
		c.add(1)
		for _, cutOff := range c.s[1:3] {
			cutOff.Hook(func(m *metapb.Command) error {
				if m.GetPull() == nil {
					return nil
				}
				time.Sleep(5 * time.Second) // the connection times out
				return metatest.ErrSource
			})
		}
		c.s[3].Stop()
		c.drop(t, 1)
		c.drop(t, 2)
		time.Sleep(2 * time.Second)
		c.s[3].Start()
		c.Within(12*time.Second, "the chunk is writable", func() bool { return len(c.Chunk(c.v.File, 0).Insync) == 2 })
	})
}

func TestAnOutdatedSourceRaisesAWarningEvenIfAllWritesWereDurable(t *testing.T) {
	for cause, want := range map[uint32]bool{sessions.CauseMachineDied: false, sessions.CauseOutdated: true} {
		play(t, func(t *testing.T, c *scene) {
			promise := &scrubpb.LossChange_Promise{File: c.v.File, Epoch: c.v.Epoch, Number: 1}
			c.Do(&fsmpb.Command{Command: &fsmpb.Command_ChangeLosses{ChangeLosses: &scrubpb.LossChange{Promises: []*scrubpb.LossChange_Promise{promise}}}})
			keys := metatest.Keys(c.v.File, chunks)
			for _, s := range c.s {
				s.Crash(cause, keys...)
			}
			for _, s := range c.s {
				s.Start()
			}
			c.Within(10*time.Second, "all in sync again", func() bool { return c.s[0].Replica(keys[0]).Cause == 0 && c.whole(0, 1, 2) })
			_ = c.Leader().View(func(v *fsm.View) error {
				if warned := slices.Contains(v.LostWrites().Files(), c.v.File); warned != want {
					t.Errorf("cause %d: the warning is %v", cause, warned)
				}
				return nil
			})
		})
	}
}
