package store

import (
	"bytes"
	"slices"
	"sync/atomic"
	"testing"

	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
)

// commit makes writes durable as the server does.
func commit(s *Store, group []storeapi.Written) {
	if s.SyncJournal(group); slices.ContainsFunc(group, func(w storeapi.Written) bool { return !w.Durable }) {
		s.SyncGroup(group)
	}
}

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
		commit(s, group)
		for _, w := range group {
			must(t, w.Err)
		}
		if n := syncs.Load(); n > 3 {
			t.Errorf("%d writes took %d syncs", len(group), n)
		}
		m.Restart(true)
		s = opened(t, m, "cs", Options{})
		defer s.Close()
		must(t, s.ClearUnverified(idA, 1, 0, false, nobody))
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
	commit(s, group)
	for i, w := range group {
		if w.Err == nil {
			t.Errorf("write %d was acknowledged", i)
		}
	}
}

func TestTheJournalCoversOnlyItsOwnWrites(t *testing.T) {
	for _, test := range []struct{ bypass, locked, fenced bool }{{}, {bypass: true}, {locked: true}, {fenced: true}} {
		s, m := memStore(t, idA)
		must(t, s.Close())
		s = opened(t, m, "cs", Options{InternalJournal: journalSize, Bypass: func() bool { return test.bypass }})
		group := []storeapi.Written{{ID: idA, Access: access, Err: write(s, idA, access, 0, pattern(1, bs))}}
		if test.fenced {
			_, err := s.Fence(idA.File, access.Epoch+1)
			must(t, err)
		}
		lock := s.lookup(idA).mu.RLocker()
		if test.locked {
			lock = &s.lookup(idA).mu
		}
		lock.Lock()
		s.SyncJournal(group)
		lock.Unlock()
		if w := group[0]; w.Err != nil || w.Durable == (test.bypass || test.locked || test.fenced) {
			t.Errorf("%+v: %+v", test, w)
		}
		must(t, s.Close())
	}
}
