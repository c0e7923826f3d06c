package raftstore

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"
)

func inTerm(index, term uint64) *raft.Log {
	return &raft.Log{Index: index, Term: term, AppendedAt: time.Unix(0, int64(1000*term+index))}
}

func wantTerm(t *testing.T, s *Store, index uint64, want Term, place Place) {
	t.Helper()
	if got, p, err := s.TermAt(index); got != want || p != place || err != nil {
		t.Errorf("entry %d: %+v, place %d, %v; want %+v, place %d", index, got, p, err, want, place)
	}
}

func TestTermsAreKnownAfterTheirEntriesWereCompacted(t *testing.T) {
	path := filepath.Join(t.TempDir(), "raft.db")
	s := openStore(t, path)
	wantTerm(t, s, 1, Term{}, Beyond)
	err := errors.Join(s.StoreLogs([]*raft.Log{inTerm(1, 2), inTerm(2, 2), inTerm(3, 5)}),
		s.StoreLogs([]*raft.Log{inTerm(4, 5), inTerm(5, 6), inTerm(6, 6)}), s.DeleteRange(1, 4))
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		wantTerm(t, s, 2, Term{2, 2001}, Within)
		wantTerm(t, s, 4, Term{5, 5003}, Within)
		wantTerm(t, s, 6, Term{6, 6005}, Within)
		wantTerm(t, s, 7, Term{6, 6005}, Beyond)
		_ = s.Close()
		s = openStore(t, path)
	}
	if err := errors.Join(s.DeleteRange(6, 6), s.StoreLog(inTerm(6, 9))); err != nil {
		t.Fatal(err)
	}
	wantTerm(t, s, 5, Term{6, 6005}, Within)
	wantTerm(t, s, 6, Term{9, 9006}, Within)
}

// After a snapshot from a leader, the earlier entries are unknown.
func TestTermsBelowAHoleAreForgotten(t *testing.T) {
	s := openStore(t, filepath.Join(t.TempDir(), "raft.db"))
	if err := errors.Join(s.StoreLogs([]*raft.Log{inTerm(1, 2), inTerm(2, 3)}), s.StoreLogs([]*raft.Log{inTerm(50, 7), inTerm(51, 8)})); err != nil {
		t.Fatal(err)
	}
	wantTerm(t, s, 2, Term{7, 0}, Before)
	wantTerm(t, s, 50, Term{7, 0}, Within)
	wantTerm(t, s, 51, Term{8, 8051}, Within)
}

// A version that does not know the bucket has written the log, or a part of it.
func TestTermsAreFoundInALogWithoutThem(t *testing.T) {
	path := filepath.Join(t.TempDir(), "raft.db")
	s := openStore(t, path)
	if err := s.StoreLogs([]*raft.Log{inTerm(1, 2), inTerm(2, 2), inTerm(3, 5)}); err != nil {
		t.Fatal(err)
	}
	if err := s.db.Update(func(tx *bolt.Tx) error { return tx.DeleteBucket(termsBucket) }); err != nil {
		t.Fatal(err)
	}
	_ = s.Close()
	s = openStore(t, path)
	wantTerm(t, s, 2, Term{2, 2001}, Within)
	wantTerm(t, s, 3, Term{5, 5003}, Within)
}

func TestWhatWasCommittedIsNotCutOff(t *testing.T) {
	s := openStore(t, filepath.Join(t.TempDir(), "raft.db"))
	var failed error
	w := Watch(s, time.Minute, func(err error) { failed = err })
	w.Keep(func() uint64 { return 3 })
	if err := w.StoreLogs([]*raft.Log{inTerm(1, 2), inTerm(2, 2), inTerm(3, 2), inTerm(4, 2), inTerm(5, 2)}); err != nil {
		t.Fatal(err)
	}
	if err := w.DeleteRange(3, 5); !errors.Is(err, ErrCommitted) || !errors.Is(failed, ErrCommitted) {
		t.Errorf("%v, %v", err, failed)
	}
	if err := errors.Join(w.DeleteRange(4, 5), w.DeleteRange(1, 2)); err != nil {
		t.Errorf("what may go stays: %v", err)
	}
	wantTerm(t, s, 3, Term{2, 2001}, Within)
}
