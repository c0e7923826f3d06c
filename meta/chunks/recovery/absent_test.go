package recovery_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
	"pstorage/meta/scrubpb"
)

// crashWithout crashes the first three servers, and restarts all but the third.
func (c *scene) crashWithout(cause uint32) {
	for _, s := range c.s[:3] {
		s.Crash(cause, metatest.Keys(c.v.File, chunks)...)
	}
	c.s[0].Start()
	c.s[1].Start()
}

func (c *scene) waits() bool {
	return c.whole(0, 1, 2) && c.s[0].Replica(fsm.ChunkKey{File: c.v.File}).Cause != 0 && c.s[1].Replica(fsm.ChunkKey{File: c.v.File}).Cause != 0
}

func (c *scene) continues() bool {
	return c.whole(0, 1) && c.s[0].Replica(fsm.ChunkKey{File: c.v.File}).Cause == 0
}

// condition returns the text and the advice of a condition, or "".
func (c *scene) condition(t *testing.T, code string) string {
	t.Helper()
	time.Sleep(3 * time.Second) // the status follows a survey
	status, err := c.Leader().Status(t.Context(), &metapb.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if i := slices.IndexFunc(status.Conditions, func(c *metapb.Condition) bool { return c.Code == code }); i >= 0 {
		return status.Conditions[i].String()
	}
	return ""
}

// setWriteCache sets the attribute, and has the holder confirm a value.
func (c *scene) setWriteCache(t *testing.T, mode uint32, enforced *uint32) {
	t.Helper()
	_, err := c.Leader().SetAttributes(t.Context(), &metapb.SetAttributesRequest{Path: "/f", Attributes: &metapb.Attributes{WriteCache: mode}})
	if err != nil {
		t.Fatal(err)
	}
	held := []*metapb.Held{{File: c.v.File, Epoch: c.v.Epoch, WriteCache: enforced}}
	if _, err := c.Leader().Renew(t.Context(), &metapb.RenewRequest{Client: c.v.ID, Held: held}); err != nil {
		t.Fatal(err)
	}
	time.Sleep(2 * time.Second)
}

func (c *scene) acknowledge(t *testing.T, path string) uint64 {
	t.Helper()
	r, err := c.Leader().Scrubs().AcknowledgeLoss(t.Context(), &scrubpb.Selection{Path: path, ContinueCrashed: true})
	if err != nil {
		t.Fatal(err)
	}
	return r.ContinuedChunks
}

func TestACrashedChunkWaitsLongOnlyForWritesThatItMayHaveLost(t *testing.T) {
	const off, on = metapb.WriteCacheOff, metapb.WriteCacheOn
	disable := func(t *testing.T, c *scene) { c.setWriteCache(t, off, new(uint32(off))) }
	for name, test := range map[string]struct {
		cause  uint32
		before func(*testing.T, *scene)
		loses  bool
	}{
		"killed processes": {sessions.CauseProcessDied, func(*testing.T, *scene) {}, false},
		"write cache":      {sessions.CauseMachineDied, func(*testing.T, *scene) {}, true},
		"no write cache":   {sessions.CauseMachineDied, disable, false},
		"not flushed yet":  {sessions.CauseMachineDied, func(t *testing.T, c *scene) { c.setWriteCache(t, off, new(uint32(on))) }, true},
		"enabled again": {sessions.CauseMachineDied, func(t *testing.T, c *scene) {
			disable(t, c)
			c.setWriteCache(t, on, new(uint32(off)))
		}, true},
		"new holder": {sessions.CauseMachineDied, func(t *testing.T, c *scene) {
			disable(t, c)
			c.v = c.Client('a', 2).Open("/f")
			c.setWriteCache(t, off, new(uint32(on))) // it has not flushed
		}, false},
		"new holder that is too old": {sessions.CauseMachineDied, func(t *testing.T, c *scene) {
			disable(t, c)
			c.v = c.Client('a', 2).Open("/f")
			c.setWriteCache(t, off, nil)
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, c *scene) {
				c.Config("mds.wd.offline_tout", "1min")
				test.before(t, c)
				c.crashWithout(test.cause)
				c.Lead()
				wait := map[bool]time.Duration{false: 9 * time.Second, true: 59 * time.Second}[test.loses]
				c.Never(wait, "an early decision", func() bool { return !c.waits() })
				c.Within(5*time.Second, "the third server has left", func() bool {
					return !slices.Contains(c.Chunk(c.v.File, 0).Insync, c.s[2].ID) && len(c.Chunk(c.v.File, 0).Insync) == 1 || c.continues()
				})
				if lost := c.condition(t, "writes-lost"); (lost != "") != test.loses {
					t.Errorf("writes-lost: %q", lost)
				}
				c.v.Reconcile()
				c.s[2].Start()
				c.Within(10*time.Second, "all are in sync again", func() bool { return c.whole(0, 1, 2) })
			})
		})
	}
}

func TestNeitherAnElectionNorAnotherPowerCutRestartsTheWait(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.crashWithout(sessions.CauseMachineDied)
		time.Sleep(2 * time.Minute)
		c.Lead()
		time.Sleep(2 * time.Minute)
		c.crashWithout(sessions.CauseMachineDied)
		c.Lead()
		c.Never(55*time.Second, "an early decision", func() bool { return !c.waits() })
		c.Within(35*time.Second, "the chunks continue", c.continues)
	})
}

func TestServersThatStartTogetherAfterALongOutageAllTakePart(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.s[0].Crash(sessions.CauseMachineDied, metatest.Keys(c.v.File, chunks)...)
		c.s[1].Crash(sessions.CauseMachineDied, metatest.Keys(c.v.File, chunks)...)
		c.s[2].Crash(sessions.CauseProcessDied, metatest.Keys(c.v.File, chunks)...)
		time.Sleep(10 * time.Minute)
		for _, s := range c.s {
			s.Start()
			time.Sleep(4 * time.Second)
		}
		if losses := c.Chunk(c.v.File, 0).Losses; losses != 0 || !c.whole(0, 1, 2) {
			t.Errorf("%d losses, %+v", losses, c.Chunk(c.v.File, 0))
		}
	})
}

func TestTheCommandThatTheStatusNamesEndsTheWait(t *testing.T) {
	for name, test := range map[string]struct {
		prepare func(*metatest.Server)
		after   time.Duration
		says    string
	}{
		"unflushed writes": {func(*metatest.Server) {}, 20 * time.Second, "for at most 5 min"},
		"bad block":        {func(s *metatest.Server) { s.Torn.Store(true) }, 15 * time.Minute, "without a time limit"},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, c *scene) {
				c.Create("/other", 3, 2)
				test.prepare(c.s[0])
				test.prepare(c.s[1])
				c.crashWithout(sessions.CauseMachineDied)
				time.Sleep(test.after)
				says := c.condition(t, "chunks-offline")
				if !strings.Contains(says, test.says) || !strings.Contains(says, "pstorage acknowledge-loss --continue") {
					t.Errorf("the status says %s", says)
				}
				if trials := c.s[0].Commands(func(m *metapb.Command) bool { return m.GetClearUnverified() != nil }); trials > 15*chunks {
					t.Errorf("%d trials", trials)
				}
				if n := c.acknowledge(t, "/other"); n != 0 || !c.waits() {
					t.Fatalf("%d chunks continue for another volume", n)
				}
				if _, err := c.Leader().Scrubs().AcknowledgeLoss(t.Context(), &scrubpb.Selection{}); err != nil || !c.waits() {
					t.Fatal("clearing the warnings has ended the wait:", err)
				}
				if n := c.acknowledge(t, "/f"); n != chunks {
					t.Errorf("%d chunks continue", n)
				}
				c.Within(2*time.Second, "a source serves", func() bool {
					insync := c.Chunk(c.v.File, 0).Insync
					return len(insync) == 1 || c.continues()
				})
				if c.condition(t, "writes-lost") == "" || c.condition(t, "chunks-offline") != "" {
					t.Error("the loss is not reported, or chunks are still offline")
				}
			})
		})
	}
}

func TestTheStatusAdvisesNoLossForAVolumeThatWaitsBriefly(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.setWriteCache(t, metapb.WriteCacheOff, new(uint32(metapb.WriteCacheOff)))
		c.crashWithout(sessions.CauseMachineDied)
		time.Sleep(3 * time.Second)
		if says := c.condition(t, "chunks-offline"); !strings.Contains(says, "for about 10 s") || strings.Contains(says, "acknowledge-loss") {
			t.Errorf("the status says %s", says)
		}
	})
}

func TestAnotherMemberIsTriedIfOneHasABadBlock(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.s[0].Torn.Store(true)
		c.crashWithout(sessions.CauseProcessDied)
		c.Within(20*time.Second, "the chunks continue", c.continues)
		if kept := c.condition(t, "torn-blocks-kept"); kept != "" {
			t.Error(kept)
		}
	})
}

// An absent member may be sound. Beside a cleared source, it would be in sync with other data.
func TestNoSourceIsClearedWhileAnAbsentServerIsAMember(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		for _, s := range c.s[:2] {
			s.Hook(func(m *metapb.Command) error {
				if order := m.GetClearUnverified(); order != nil && !order.Trial {
					if chunk := c.Chunk(c.v.File, order.Chunk.Index); chunk.Member(c.s[2].ID) {
						t.Errorf("a source is cleared in %+v", chunk)
					}
				}
				return nil
			})
		}
		c.crashWithout(sessions.CauseProcessDied)
		c.Within(20*time.Second, "the chunks continue", c.continues)
	})
}

func TestAnOutdatedReplicaNeverReplacesAnAbsentMember(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.crashWithout(sessions.CauseOutdated)
		time.Sleep(10 * time.Minute)
		if says := c.condition(t, "chunks-offline"); c.acknowledge(t, "/") != 0 || !c.waits() || strings.Contains(says, "acknowledge-loss") {
			t.Errorf("%+v; the status says %s", c.Chunk(c.v.File, 0), says)
		}
	})
}
