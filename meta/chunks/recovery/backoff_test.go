package recovery_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

// writesWait reports twice a second that writes wait for the first chunk, until it is stopped.
func (c *scene) writesWait(t *testing.T) (stop func()) {
	var stopped atomic.Bool
	go func() {
		for ; !stopped.Load(); time.Sleep(500 * time.Millisecond) {
			_, _ = c.Leader().GetChunks(t.Context(), &metapb.GetChunksRequest{File: c.v.File, Awaited: []uint32{0}})
		}
	}()
	return func() {
		stopped.Store(true)
		time.Sleep(time.Second)
	}
}

// heldDown makes a server fail its clients until it is held down for minutes.
func (c *scene) heldDown(t *testing.T, which int) {
	for _, pause := range []time.Duration{11 * time.Second, 41 * time.Second, 0} {
		c.complain(t, which)
		time.Sleep(pause)
	}
}

func TestServersThatKeepCrashingAreResyncedAtOnceEachTime(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		for round := range 8 {
			for _, which := range []int{1, 2} {
				c.s[which].Stop()
				if round%2 == 0 { // otherwise the drop arrives after the restart
					c.drop(t, which)
				}
			}
			for _, which := range []int{1, 2} {
				if c.s[which].Start(); round%2 == 1 {
					time.Sleep(10 * time.Millisecond)
					c.drop(t, which)
				}
			}
			c.Within(1500*time.Millisecond, "resynced", func() bool { return c.whole(0, 1, 2) })
		}
	})
}

func TestWritesDoNotWaitForThePauseOfARebuildWhoseFaultHasEnded(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		var repaired atomic.Bool
		c.s[1].Stop()
		c.drop(t, 1)
		c.returns(t, func(m *metapb.Command) error {
			if m.GetPull() != nil && !repaired.Load() {
				return errors.New("no route to the source")
			}
			return nil
		})
		time.Sleep(70 * time.Second) // the pause is a minute now
		defer c.writesWait(t)()
		before := c.pullCount(2)
		time.Sleep(10 * time.Second)
		if n := c.pullCount(2) - before; n > 11 {
			t.Errorf("%d attempts in 10 s", n)
		}
		repaired.Store(true)
		c.Within(2*time.Second, "writable", func() bool { return len(c.Chunk(c.v.File, 0).Insync) == 2 })
	})
}

func TestANewChunkGoesToAHeldServerIfTheOthersCannotTakeIt(t *testing.T) {
	for name, spoil := range map[string]func(*metatest.Server){
		"full":    func(s *metatest.Server) { s.SetFree(0) },
		"failing": func(s *metatest.Server) { s.Hook(func(*metapb.Command) error { return errors.New("I/O error") }) },
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, c *scene) {
				c.heldDown(t, 2)
				spoil(c.s[1])
				time.Sleep(2 * time.Second) // for a heartbeat
				if _, err := c.v.TryAllocate(chunks + 1); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestAStarvedChunkMovesToAHeldServerIfNoOtherHasSpace(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.heldDown(t, 2)
		c.s[1].SetFree(0)
		c.s[1].SetStarved(fsm.ChunkKey{File: c.v.File})
		c.Within(5*time.Second, "it gets a replica with space", func() bool { return c.member(2) })
	})
}

func TestALostChunkIsRecreatedOnAHeldServer(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.heldDown(t, 2)
		for _, k := range metatest.Keys(c.v.File, chunks) {
			c.s[2].Lose(k) // so that nothing can be salvaged
		}
		c.s[0].Stop()
		c.s[1].Stop()
		c.mustRemove(t, metapb.RemoveServersRequest_FORCE, 0, 1)
		c.Within(15*time.Second, "recreated", func() bool { return c.whole(2) })
	})
}

func TestARestartedServerBeginsWithTheShortestHoldDown(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.heldDown(t, 2)
		c.s[2].Stop()
		c.s[2].Start()
		c.Within(3*time.Second, "it is rebuilt", func() bool { return c.whole(0, 1, 2) })
		c.complain(t, 2)
		time.Sleep(3 * time.Second) // the first complaint after a restart is refused
		c.complain(t, 2)
		c.Never(9*time.Second, "it is not held down", func() bool { return c.member(2) })
		c.Within(3*time.Second, "it is rebuilt", func() bool { return c.whole(0, 1, 2) })
	})
}
