package recovery_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

// crash restarts servers with all replicas unverified.
func (c *scene) crash(cause uint32, which ...int) {
	for _, i := range which {
		c.s[i].Crash(cause, metatest.Keys(c.v.File, chunks)...)
	}
	for _, i := range which {
		c.s[i].Start()
	}
}

// verified reports whether all chunks have exactly these members, none of them unverified.
func (c *scene) verified(which ...int) bool {
	for _, k := range metatest.Keys(c.v.File, chunks) {
		if slices.ContainsFunc(which, func(i int) bool { return c.s[i].Replica(k).Cause != sessions.CauseNone }) {
			return false
		}
	}
	return c.whole(which...)
}

func (c *scene) rebuilds() (n int) {
	for _, s := range c.s {
		n += s.Commands(func(m *metapb.Command) bool { return m.GetPull() != nil })
	}
	return n
}

// holdCatchUps delays the catch-ups of some servers until the returned function is called.
func (c *scene) holdCatchUps(which ...int) (release func()) {
	hold := make(chan struct{})
	for _, i := range which {
		c.s[i].Hook(func(m *metapb.Command) error {
			if m.GetCatchUp() != nil {
				<-hold
			}
			return nil
		})
	}
	return func() { close(hold) }
}

// await reports the first chunk as awaited for some time, as a blocked client does.
func (c *scene) await(t *testing.T, d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second / 2) {
		if _, err := c.Leader().GetChunks(t.Context(), &metapb.GetChunksRequest{File: c.v.File, Awaited: []uint32{0}}); err != nil {
			t.Fatal(err)
		}
	}
}

func TestCrashedMembersStayUntilTheyHaveCaughtUp(t *testing.T) {
	for name, cause := range map[string]uint32{"killed": sessions.CauseProcessDied, "power cut": sessions.CauseMachineDied} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, c *scene) {
				release := c.holdCatchUps(0, 1, 2)
				c.crash(cause, 0, 1, 2)
				c.Never(20*time.Second, "a member is dropped", func() bool { return !c.whole(0, 1, 2) })
				release()
				c.Within(2*time.Second, "all are verified", func() bool { return c.verified(0, 1, 2) })
				if n := c.rebuilds(); n > 0 {
					t.Errorf("%d rebuilds", n)
				}
			})
		})
	}
}

func TestACrashedMemberIsDroppedBesideTwoSoundOnes(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.crash(sessions.CauseProcessDied, 2)
		c.Within(2*time.Second, "it is rebuilt", func() bool { return c.verified(0, 1, 2) })
		if n := c.rebuilds(); n != chunks {
			t.Errorf("%d rebuilds, want %d", n, chunks)
		}
	})
}

func TestAMemberThatCannotCatchUpIsRebuilt(t *testing.T) {
	for name, failure := range map[string]error{"its disk fails": errors.New("input/output error"), "it cannot reach the source": metatest.ErrSource} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, c *scene) {
				c.s[2].Hook(func(m *metapb.Command) error {
					if m.GetCatchUp() != nil {
						return failure
					}
					return nil
				})
				c.crash(sessions.CauseProcessDied, 1, 2)
				c.Within(10*time.Second, "all are verified", func() bool { return c.verified(0, 1, 2) })
				if n := c.rebuilds(); n != chunks {
					t.Errorf("%d rebuilds, want %d", n, chunks)
				}
			})
		})
	}
}

func TestClientsWaitOnlyBrieflyForACatchUp(t *testing.T) {
	for name, tc := range map[string]struct {
		cause    uint32
		hanging  []int
		awaited  bool
		patience time.Duration
	}{
		"another member has caught up": {sessions.CauseProcessDied, []int{2}, true, 2 * time.Second},
		"both hang":                    {sessions.CauseProcessDied, []int{1, 2}, true, 20 * time.Second},
		"flushes wait":                 {sessions.CauseMachineDied, []int{1, 2}, false, 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, c *scene) {
				defer c.holdCatchUps(tc.hanging...)()
				c.s[0].Hook(func(*metapb.Command) error {
					time.Sleep(10 * time.Millisecond) // both others attach before the source is heard
					return nil
				})
				time.Sleep(100 * time.Millisecond) // and after its last reply
				c.crash(tc.cause, 1, 2)
				rebuilt := func() bool {
					return c.s[2].Commands(func(m *metapb.Command) bool { return m.GetPull().GetChunk().GetFile() == c.v.File }) > 0
				}
				pass := func(d time.Duration) {
					if tc.awaited {
						c.await(t, d)
						return
					}
					for range d / time.Second {
						c.v.Renew()
						time.Sleep(time.Second)
					}
				}
				if pass(tc.patience - time.Second); rebuilt() {
					t.Error("the member was given up early")
				}
				if pass(5 * time.Second); !rebuilt() {
					t.Error("clients still wait")
				}
			})
		})
	}
}

// The other members cannot have lost more than was reported already.
func TestTheDeathOfASourceRecordsNoSecondLossAndNeedsNoOfflineTimeout(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		for _, s := range c.s[1:] {
			s.Hook(func(m *metapb.Command) error {
				if m.GetCatchUp().GetPull().GetSource() == c.s[0].ID {
					c.s[0].Stop()
					return metatest.ErrSource
				}
				return nil
			})
		}
		c.crash(sessions.CauseMachineDied, 0, 1, 2)
		c.Within(30*time.Second, "the first chunk serves again", func() bool {
			first := c.Chunk(c.v.File, 0)
			return slices.Equal(first.Insync, c.ids(1, 2)) && c.s[2].Replica(metatest.Keys(c.v.File, 1)[0]).Cause == sessions.CauseNone
		})
		if n := c.Chunk(c.v.File, 0).Losses; n != 1 {
			t.Errorf("%d losses are recorded", n)
		}
	})
}
