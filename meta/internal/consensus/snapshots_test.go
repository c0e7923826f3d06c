package consensus

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"pstorage/internal/damagetest"
	"pstorage/meta/raft/raftstore"
)

// withSnapshots returns snapshots at the entries 2 and 4, and a log with some entries.
func withSnapshots(t *testing.T, entries []uint64) (*Snapshots, *raftstore.Store) {
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	s, err := OpenSnapshots(dir, hclog.NewNullLogger())
	must(err)
	address, transport := raft.NewInmemTransport("mds1")
	for _, index := range []uint64{2, 4} {
		sink, err := s.Create(raft.SnapshotVersionMax, index, 1, raft.Configuration{Servers: []raft.Server{{ID: "1", Address: address}}}, 1, transport)
		must(err)
		_, err = sink.Write([]byte{byte(index)})
		must(errors.Join(err, sink.Close()))
	}
	log, err := raftstore.Open(filepath.Join(dir, LogFile))
	must(err)
	t.Cleanup(func() { must(log.Close()) })
	for _, index := range entries {
		must(log.StoreLog(&raft.Log{Index: index, Term: 1}))
	}
	return s, log
}

func TestADamagedSnapshotIsSkippedOnlyIfTheLogHasItsEntries(t *testing.T) {
	for _, c := range []struct {
		entries []uint64
		want    error
	}{{[]uint64{3, 4, 5}, nil}, {[]uint64{4, 5}, raftstore.ErrCorrupt}, {nil, raftstore.ErrCorrupt}} {
		s, log := withSnapshots(t, c.entries)
		good, err := s.List()
		if err := errors.Join(err, s.checkComplete(log)); err != nil {
			t.Fatal(err)
		}
		check := func(damage string) {
			list, _ := s.List()
			if used := list[slices.IndexFunc(list, s.opens)]; !reflect.DeepEqual(used, good[1]) {
				t.Errorf("after %s, Raft would use %+v", damage, used)
			}
			if err := s.checkComplete(log); !errors.Is(err, c.want) {
				t.Errorf("entries %v, %s: %v, want %v", c.entries, damage, err, c.want)
			}
		}
		for _, name := range []string{SnapshotMeta, SnapshotState, SnapshotSum} {
			damagetest.Sweep(t, filepath.Join(s.dir, good[0].ID, name), filepath.Join(s.dir, good[1].ID, name), 60, check)
		}
		for _, name := range []string{SnapshotState, SnapshotMeta} {
			if err := os.Remove(filepath.Join(s.dir, good[0].ID, name)); err != nil {
				t.Fatal(err)
			}
			check("the deletion of " + name)
		}
	}
}

func TestAPlaceholderDoesNotStandInForADamagedSnapshot(t *testing.T) {
	s, log := withSnapshots(t, []uint64{1, 2, 3, 4})
	list, err := s.List()
	if err := errors.Join(err, log.Rebase(4, 1), log.StoreLog(&raft.Log{Index: 3, Term: 1}), s.checkComplete(log)); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(s.dir, list[0].ID, SnapshotState)); err != nil {
		t.Fatal(err)
	}
	if err := s.checkComplete(log); !errors.Is(err, raftstore.ErrCorrupt) {
		t.Errorf("got %v", err)
	}
}
