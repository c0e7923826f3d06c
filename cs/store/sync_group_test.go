package store

import (
	"bytes"
	"sync/atomic"
	"testing"

	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
)

func TestAGroupOfWritesSharesItsSyncsAndSurvivesAPowerCut(t *testing.T) {
	bothWays(t, func(t *testing.T) {
		s, m := memStore(t, idA)
		want := pattern(2, 16*bs)
		must(t, write(s, idA, access, 0, pattern(1, len(want))))
		must(t, s.Flush(idA.File, access.Epoch))
		checkpointed(t, s) // or the group would fill half of the journal, and a checkpoint's syncs would be counted
		var group []storeapi.Written
		for at := 0; at < len(want); at += bs {
			group = append(group, storeapi.Written{ID: idA, Access: access, Err: write(s, idA, access, uint32(at), want[at:][:bs])})
		}
		var syncs atomic.Int32
		m.Fails(func(step disktest.Step) error {
			if step.Op == disktest.OpSync {
				syncs.Add(1)
			}
			return nil
		})
		s.SyncGroup(group)
		for _, w := range group {
			must(t, w.Err)
		}
		if n := syncs.Load(); n > 3 {
			t.Errorf("%d writes took %d syncs", len(group), n)
		}
		m.Restart(true)
		s = opened(t, m, "cs", Options{})
		defer s.Close()
		must(t, s.ClearUnverified(idA, 1, 0, false, func(_, _ uint32) []byte { return nil }))
		if got, err := readAll(s, idA, access, 0, uint32(len(want))); err != nil || !bytes.Equal(got, want) {
			t.Errorf("durable writes were lost (%v)", err)
		}
	})
}

func TestAFailedSyncFailsTheWholeGroup(t *testing.T) {
	s, m := memStore(t, idA)
	group := []storeapi.Written{{ID: idA, Access: access}, {ID: idA, Access: access}}
	must(t, write(s, idA, access, 0, pattern(1, 2*bs)))
	m.Kill()
	s.SyncGroup(group)
	for i, w := range group {
		if w.Err == nil {
			t.Errorf("write %d was acknowledged", i)
		}
	}
}
