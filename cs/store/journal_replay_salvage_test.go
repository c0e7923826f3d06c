package store

import (
	"errors"
	"io/fs"
	"testing"

	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
)

// replayedIntoDamage reopens a crashed store in which a file with a journaled write was damaged.
func replayedIntoDamage(t *testing.T, damage func(m *disktest.Mem, name string) error) *Store {
	s, m := journaledStore(t, journalSize, Options{}, idA)
	s = cut(t, m, s, 1) // so that the file is not provisional
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	must(t, s.Flush(7, 1))
	m.Restart(false)
	_ = s.Close()
	must(t, damage(m, s.layerName(idA, 1)))
	s = opened(t, m, "cs", Options{})
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func TestAReplicaWithAMissingFileIsClearedOnlyAsTheSoleMember(t *testing.T) {
	s := replayedIntoDamage(t, (*disktest.Mem).Remove)
	if r := inventory(s)[idA]; r.Unverified != MachineDied {
		t.Errorf("%+v", r)
	}
	how := Clearing{Version: 1, Last: true, Member: func(_, _ uint32) []byte { return nil }}
	wantErr(t, s.Clear(idA, how), fs.ErrNotExist)
	how.Sole = true
	must(t, s.Clear(idA, how))
	wantErr(t, write(s, idA, access, 0, pattern(2, bs)), storeapi.ErrIO)
}

func TestTheReplayDoesNotExtendAShortFile(t *testing.T) {
	s := replayedIntoDamage(t, func(m *disktest.Mem, name string) error {
		f, err := m.Open(name)
		must(t, err)
		size, err := f.Size()
		return errors.Join(err, f.Truncate(size-bs), f.Close())
	})
	if r := inventory(s)[idA]; r.State != Stale {
		t.Errorf("%+v", r)
	}
}
