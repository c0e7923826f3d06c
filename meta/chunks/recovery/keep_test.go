package recovery_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

// withTwoReplicas leaves the chunks on the first two servers, without a third one.
func (c *scene) withTwoReplicas(t *testing.T) {
	c.Config("mds.wd.offline_tout", "5s")
	c.s[2].Stop()
	c.drop(t, 2)
}

func TestAnOfflineMemberStaysUntilItIsReplaced(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.withTwoReplicas(t)
		c.Config("mds.wd.max_offline_cs", "0")
		c.Config("mds.wd.max_offline_cs_hosts", "0")
		c.s[1].Stop()
		c.Never(time.Minute, "it is dropped without a replacement", func() bool { return !c.whole(0, 1) })
		hold := make(chan struct{})
		c.s[2].Hook(func(m *metapb.Command) error {
			if m.GetPull() != nil {
				<-hold
			}
			return nil
		})
		c.s[2].Start()
		c.Within(15*time.Second, "the rebuild begins", func() bool { return len(c.Chunk(c.v.File, 0).Syncing) > 0 })
		c.Never(30*time.Second, "it is dropped during the rebuild", func() bool { return !slices.Equal(c.Chunk(c.v.File, 0).Insync, c.ids(0, 1)) })
		close(hold)
		c.Within(15*time.Second, "it is replaced", func() bool { return c.whole(0, 2) })
	})
}

func TestACorruptMemberBesideASingleOtherIsRepairedInPlace(t *testing.T) {
	for name, tc := range map[string]struct{ byReader, fails bool }{
		"its server finds it": {},
		"a reader finds it":   {byReader: true},
		"the repair fails":    {fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, c *scene) {
				c.withTwoReplicas(t)
				repairs := 0
				c.s[0].Hook(func(m *metapb.Command) error {
					if m.GetMend() == nil {
						return nil
					}
					if repairs++; tc.fails {
						return errors.New("input/output error")
					}
					return nil
				})
				version := c.Chunk(c.v.File, 0).Version
				if tc.byReader {
					c.readsCorruptBlock(t, c.s[0])
				} else {
					c.reportsCorrupt(c.s[0])
				}
				time.Sleep(5 * time.Second)
				if dropped := c.Chunk(c.v.File, 0).Version != version; dropped != tc.fails || repairs == 0 {
					t.Errorf("dropped: %v, after %d repairs", dropped, repairs)
				}
			})
		})
	}
}

func (c *scene) readsCorruptBlock(t *testing.T, s *metatest.Server) {
	reply, err := c.Leader().Drop(t.Context(), &metapb.DropRequest{Client: c.v.ID, File: c.v.File, Epoch: c.v.Epoch,
		Server: s.ID, Indices: []uint32{0}, Corrupt: true, MayRepair: true})
	if err != nil || len(reply.Repairing) != 1 {
		t.Fatalf("%v, %v", reply, err)
	}
}

func TestAFullServerIsResyncedIfNoOtherHasSpace(t *testing.T) {
	for name, needsSpace := range map[string]bool{"only overwrites": false, "new blocks": true} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, c *scene) {
				leave(c.s[2], 0)
				c.returns(t, func(m *metapb.Command) error {
					if m.GetPull() != nil && needsSpace {
						return errors.New("no space for new data")
					}
					return nil
				})
				time.Sleep(100 * time.Second)
				if c.whole(0, 1, 2) == needsSpace || c.rebuilds() > 2*chunks {
					t.Errorf("in sync: %v, after %d attempts", c.whole(0, 1, 2), c.rebuilds())
				}
			})
		})
	}
}
