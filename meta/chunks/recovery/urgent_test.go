package recovery_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

// fileChunks is how many a file has.
const fileChunks = 16

// others creates files that can be written with a single replica, so that none of their chunks is
// urgent.
func (c *scene) others(files int) (all []*metatest.Volume) {
	client := c.Client('b', 1)
	for i := range files {
		c.Create(otherFile(i), 3, 1)
		v := client.Open(otherFile(i))
		v.Reconcile()
		v.Allocate(fileChunks)
		all = append(all, v)
	}
	return all
}

func otherFile(i int) string { return fmt.Sprintf("/other%d", i) }

// detain makes servers take for ever to pull chunks of other files than c.v, and returns how many
// such pulls are under way.
func (c *scene) detain(servers ...*metatest.Server) *atomic.Int32 {
	var busy atomic.Int32
	for _, s := range servers {
		s.Hook(func(m *metapb.Command) error {
			if p := m.GetPull(); p != nil && p.Chunk.File != c.v.File {
				busy.Add(1)
				defer busy.Add(-1)
				time.Sleep(50 * time.Second)
			}
			return nil
		})
	}
	return &busy
}

func TestWhatCannotBeWrittenDoesNotWaitForAServerThatIsBusy(t *testing.T) {
	for streams, limit := range map[string]int32{"256": 128, "1": 1} {
		t.Run(streams, func(t *testing.T) { play(t, func(t *testing.T, c *scene) { busyServer(t, c, streams, limit) }) })
	}
}

func busyServer(t *testing.T, c *scene, streams string, limit int32) {
	c.Config("mds.wd.recovery_streams", streams)
	all := c.others(9)
	c.s[2].Stop()
	for _, v := range all {
		if _, err := v.Drop(c.s[2].ID); err != nil {
			t.Fatal(err)
		}
	}
	busy := c.detain(c.s[2])
	c.s[2].Start()
	c.Within(5*time.Second, "as busy as others make it", func() bool { return busy.Load() == limit })
	c.drop(t, 2)
	c.s[1].Stop()
	c.drop(t, 1)
	c.Within(5*time.Second, "writable", func() bool { return c.whole(0, 2) })
}

func TestOthersArePulledWhileAReplicaIsSynced(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.recovery_streams", "1")
		var pulling, syncing atomic.Int32
		c.s[2].Hook(func(m *metapb.Command) error {
			if m.GetPull() == nil {
				return nil
			}
			if n := pulling.Add(1); n != 1 {
				t.Errorf("%d are pulled at once", n)
			}
			time.Sleep(time.Second)
			pulling.Add(-1)
			syncing.Add(1)
			c.s[2].Pulled(m)
			time.Sleep(time.Minute)
			return nil
		})
		c.drop(t, 2)
		c.Within(time.Minute, "all synced at once", func() bool { return syncing.Load() == chunks })
	})
}

func TestWhatCannotBeWrittenDoesNotWaitForRebuildsElsewhere(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.recovery_streams", "256")
		all := c.others(34)
		c.add(5)
		busy := c.detain(c.s[3:]...)
		for i := range all {
			if _, err := c.Leader().SetAttributes(context.Background(), &metapb.SetAttributesRequest{Path: otherFile(i),
				Attributes: &metapb.Attributes{ReplicasNorm: 4, ReplicasMin: 1}}); err != nil {
				t.Fatal(err)
			}
		}
		c.Within(5*time.Second, "as many rebuilds as there may be", func() bool { return busy.Load() == 512 })
		c.drop(t, 2)
		c.drop(t, 1)
		c.Within(5*time.Second, "writable", func() bool { return len(c.Chunk(c.v.File, chunks-1).Insync) > 1 })
	})
}

func TestWhatCannotBeWrittenWaitsOnlyForItsOwnServers(t *testing.T) {
	for what, slow := range map[string]func(*metapb.Command) bool{
		"target": func(m *metapb.Command) bool { return m.GetPrepare() != nil },
		"source": func(m *metapb.Command) bool { return m.GetBumpVersions() != nil },
	} {
		t.Run(what, func(t *testing.T) { play(t, func(t *testing.T, c *scene) { slowServer(t, c, slow) }) })
	}
}

// slowServer makes one of the servers that chunks are rebuilt on take long for some commands.
func slowServer(t *testing.T, c *scene, slow func(*metapb.Command) bool) {
	c.add(3)
	lazy := c.s[5]
	client := c.Client('b', 1)
	var all []*metatest.Volume
	var keys []fsm.ChunkKey
	onBoth := func(k fsm.ChunkKey) bool { // the lazy one is all that is left of it below
		r := c.Chunk(k.File, k.Index)
		return r.Member(c.s[0].ID) && r.Member(lazy.ID)
	}
	for i := 0; i < 4 || !slices.ContainsFunc(keys, onBoth); i++ { // where replicas are made is chance
		c.Create(otherFile(i), 2, 2)
		v := client.Open(otherFile(i))
		v.Reconcile()
		v.Allocate(fileChunks)
		all, keys = append(all, v), append(keys, metatest.Keys(v.File, fileChunks)...)
	}
	lazy.Hook(func(m *metapb.Command) error {
		if slow(m) {
			time.Sleep(10 * time.Second)
		}
		return nil
	})
	for _, v := range all { // dropped replicas are rebuilt on the same server
		for _, s := range []*metatest.Server{c.s[0], lazy} {
			if _, err := v.Drop(s.ID); err != nil {
				t.Fatal(err)
			}
		}
	}
	time.Sleep(3 * time.Second)
	waiting := 0
	for _, k := range keys {
		r := c.Chunk(k.File, k.Index)
		if len(r.Insync) > 1 {
			continue
		}
		waiting++
		if !r.Member(lazy.ID) && !slices.Contains(r.Former, fsm.FormerMember{Server: lazy.ID}) {
			t.Errorf("%v waits for a server that has nothing to do with it: %+v", k, r)
		}
	}
	if waiting == 0 {
		t.Error("nothing waits for that server")
	}
}
