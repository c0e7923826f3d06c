package store

import (
	"errors"
	"runtime"
	"strings"
	"sync"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
)

// failing makes steps of one kind fail on files whose name contains part.
func failing(m *disktest.Mem, op disktest.Op, part string, err error) {
	m.Fails(func(s disktest.Step) error {
		if s.Op == op && strings.Contains(s.Name, part) {
			return err
		}
		return nil
	})
}

// reportingStore is memStore that records its reports. Close waits for them.
func reportingStore(t *testing.T, ids ...chunk.ID) (*Store, *disktest.Mem, *reports) {
	m, tr := disktest.NewMem(1), &reports{}
	created(t, m, "cs")
	s := opened(t, m, "cs", Options{OnBadReplica: tr.add})
	prepared(t, s, ids...)
	return s, m, tr
}

// If two goroutines sync one file at once, the kernel reports a failure to only one of them.
func TestNobodyBelievesASyncBesideOneThatFailed(t *testing.T) {
	s, _, _ := reportingStore(t, idA)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	l := s.lookup(idA).top()
	l.open().syncing.Lock() // by the first
	second := make(chan error)
	go func() { second <- s.Flush(7, 1) }()
	for l.dirty.Load() {
		runtime.Gosched()
	}
	_ = s.failSync(l, true, disk.ErrIO)
	l.open().syncing.Unlock()
	wantErr(t, <-second, storeapi.ErrIO)
}

func TestReplicaWhoseSyncFailedIsNeverBelievedAgain(t *testing.T) {
	s, m, tr := reportingStore(t, idA, idB)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	must(t, write(s, idB, access, 0, pattern(2, bs)))
	failing(m, disktest.OpSync, "00000000.", disk.ErrIO)
	wantErr(t, s.Flush(7, 1), storeapi.ErrIO)
	m.Fails(nil)
	// The next sync succeeds, though data were lost.
	err := s.Flush(7, 1)
	wantErr(t, err, storeapi.ErrIO)
	if one := new(storeapi.ChunkError); !errors.As(err, &one) || one.ID != idA {
		t.Errorf("a flush does not say which replica has failed: %v", err)
	}
	wantErr(t, write(s, idA, access, 0, pattern(1, bs)), storeapi.ErrIO)
	_, err = readAll(s, idA, access, 0, bs)
	wantErr(t, err, storeapi.ErrIO)
	wantBytes(t, s, idB, access, 0, pattern(2, bs))
	if got := inventory(s)[idA].State; got != Stale {
		t.Errorf("the replica is %s", got)
	}
	must(t, s.Demote([]chunk.ID{idA})) // the MDS has dropped it
	must(t, s.Flush(7, 1))
	must(t, s.Close())
	if tr.count() != 1 || tr.ids[0] != idA || !strings.Contains(tr.seen[0], "sync") {
		t.Errorf("reported: %v %v", tr.ids, tr.seen)
	}

	s = opened(t, m, "cs", Options{})
	defer s.Close()
	if got := inventory(s)[idA]; got.State != Stale {
		t.Errorf("after a restart the replica is %+v", got)
	}
	// Its files are no base for a rebuild, which begins with nothing.
	must(t, errors.Join(s.Prepare([]Preparation{rebuilt(idA, 2, 1)})...))
	codes := make([]uint32, 1)
	must(t, s.Table(idA, storeapi.Access{Version: 2, Layer: 1, Peer: true}, 0, bs, codes, true))
	if codes[0] != chunk.Absent {
		t.Error("the rebuild keeps a block of a replica whose sync failed")
	}
}

func TestFailedReplicaStaysStaleAfterAPowerCut(t *testing.T) {
	s, m, _ := reportingStore(t, idA)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	failing(m, disktest.OpSync, "00000000.", disk.ErrIO)
	wantErr(t, s.Flush(7, 1), storeapi.ErrIO)
	m.Fails(nil)
	s.Close()
	m.Restart(true)
	s = opened(t, m, "cs", Options{})
	defer s.Close()
	if got := inventory(s)[idA]; got.State != Stale {
		t.Errorf("the replica is %+v", got)
	}
}

// A pending report about a removed replica must not be taken for one about its successor.
func TestAReportIsNotMadeOfAnotherReplica(t *testing.T) {
	m := disktest.NewMem(1)
	created(t, m, "cs")
	tr, busy, release := &reports{}, make(chan struct{}), make(chan struct{})
	s := opened(t, m, "cs", Options{OnBadReplica: func(id chunk.ID, what string, corrupt bool) {
		if tr.add(id, what, corrupt); id == idB {
			close(busy)
			<-release
		}
	}})
	prepared(t, s, idA, idB)
	_ = s.fail(s.lookup(idB), "write", disk.ErrIO)
	<-busy
	_ = s.fail(s.lookup(idA), "write", disk.ErrIO)
	must(t, s.Remove([]chunk.ID{idA}))
	prepared(t, s, idA)
	close(release)
	_ = s.Close()
	if tr.count() != 1 {
		t.Errorf("reported %v %q", tr.ids, tr.seen)
	}
}

func TestWriteErrorFailsTheReplica(t *testing.T) {
	for _, what := range []string{"data", "table"} {
		s, m, tr := reportingStore(t, idA)
		must(t, write(s, idA, access, 0, pattern(1, bs)))
		m.Fails(func(st disktest.Step) error {
			table := st.Off < dataAt(0)
			if st.Op == disktest.OpWrite && table == (what == "table") {
				return disk.ErrIO
			}
			return nil
		})
		wantErr(t, write(s, idA, access, 0, pattern(2, bs)), storeapi.ErrIO)
		m.Fails(nil)
		wantErr(t, write(s, idA, access, 0, pattern(1, bs)), storeapi.ErrIO)
		s.Close()
		if tr.count() != 1 {
			t.Errorf("%s: reported %v", what, tr.seen)
		}
	}
}

func TestReadErrorIsReportedAndTheRestServed(t *testing.T) {
	s, m, tr := reportingStore(t, idA)
	must(t, write(s, idA, access, 0, pattern(1, 2*bs)))
	bad := dataAt(1)
	m.Fails(func(st disktest.Step) error {
		if st.Op == disktest.OpRead && st.Off == bad {
			return disk.ErrIO
		}
		return nil
	})
	_, err := readAll(s, idA, access, bs, bs)
	wantErr(t, err, storeapi.ErrIO)
	_, err = readAll(s, idA, access, bs, bs)
	wantErr(t, err, storeapi.ErrIO)
	wantBytes(t, s, idA, access, 0, pattern(1, bs)) // it may be the last copy
	m.Fails(nil)
	must(t, s.Close())
	if tr.count() != 1 {
		t.Errorf("reported %v", tr.seen)
	}
}

func TestPartOfACorruptBlockIsNotWritten(t *testing.T) {
	s, _, tr := reportingStore(t, idA)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	l := s.lookup(idA).top()
	if _, err := l.f.WriteAt([]byte{1, 2, 3}, dataAt(0)+77); err != nil {
		t.Fatal(err)
	}
	wantErr(t, write(s, idA, access, 512, pattern(2, 512)), storeapi.ErrCorrupt{Block: 0})
	_, err := readAll(s, idA, access, 0, bs) // the reader verifies the data itself
	wantErr(t, err, storeapi.ErrCorrupt{Block: 0})
	must(t, write(s, idA, access, 0, pattern(3, bs))) // a write of a whole block does not read the old one
	wantBytes(t, s, idA, access, 0, pattern(3, bs))
	must(t, s.Close())
	if tr.count() != 1 || !strings.HasPrefix(tr.seen[0], "corrupt") {
		t.Errorf("reported %v", tr.seen)
	}
}

func TestFullDiskRefusesNewBlocksAndLosesNothing(t *testing.T) {
	for _, reserve := range []float64{-1, 0.25} {
		m := disktest.NewMem(1)
		created(t, m, "cs")
		s := opened(t, m, "cs", Options{Reserve: reserve})
		prepared(t, s, idA)
		m.Limit(64 * bs)
		want := make([]byte, testBlocks*bs)
		n, err := uint32(0), error(nil)
		for ; err == nil; n++ {
			data := pattern(uint64(n), 4*bs)
			if err = write(s, idA, access, n*4*bs, data); err == nil {
				copy(want[n*4*bs:], data)
			}
		}
		wantErr(t, err, storeapi.ErrNoSpace)
		if got, limit := int(n)*4, map[float64]int{-1: 64, 0.25: 52}[reserve]; got > limit || got < limit-12 {
			t.Errorf("reserve %v: full after %d blocks", reserve, got)
		}
		// Blocks with space can be rewritten, and existing data stay.
		data := pattern(99, 2*bs)
		must(t, write(s, idA, access, 0, data))
		copy(want, data)
		got, err := readAll(s, idA, access, 0, 4*(n-1)*bs)
		must(t, err)
		if string(got) != string(want[:len(got)]) {
			t.Error("bytes were lost")
		}
		must(t, s.Zero(idA, access, 4*bs, 16*bs, false))
		must(t, write(s, idA, access, 4*bs, pattern(5, 4*bs)))
		must(t, s.Flush(7, 1))
		must(t, s.Close())
		sum, err := Check(m, "cs", func(p Problem) { t.Error(p) })
		must(t, err)
		if sum.Blocks == 0 {
			t.Error("nothing was checked")
		}
	}
}

func TestFailedStateStopsEveryChangeAndIsReported(t *testing.T) {
	s, m, tr := reportingStore(t, idA, idB)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	failing(m, disktest.OpCommit, "", disk.ErrIO)
	wantErr(t, s.BumpVersions(7, 1, []storeapi.ChunkVersion{{Index: 0, Version: 2}}), storeapi.ErrIO)
	m.Fails(nil)
	_, err := s.Fence(7, 2)
	wantErr(t, err, storeapi.ErrIO)
	wantErr(t, write(s, idB, access, 0, pattern(1, bs)), storeapi.ErrIO) // it cannot be recorded as open
	must(t, write(s, idA, access, 0, pattern(2, bs)))                    // this one is
	wantBytes(t, s, idA, access, 0, pattern(2, bs))
	s.Close()
	if tr.count() != 1 || tr.ids[0] != (chunk.ID{}) {
		t.Errorf("reported %v", tr.seen)
	}
	s = opened(t, m, "cs", Options{})
	defer s.Close()
	if got := inventory(s)[idA]; got.Unverified == Sound {
		t.Error("the store counts as closed clean")
	}
}

func TestMarkCleanLeavesWhatIsWrittenMeanwhile(t *testing.T) {
	s, m := memStore(t, idA, idB)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	must(t, write(s, idB, access, 0, pattern(1, bs)))
	var once sync.Once
	m.Fails(func(st disktest.Step) error {
		if st.Op == disktest.OpSync && strings.Contains(st.Name, "00000000.") {
			once.Do(func() { s.lookup(idA).log.touched.Store(true) }) // like a write that begins now
		}
		return nil
	})
	must(t, s.MarkClean(7, 1, []storeapi.ChunkVersion{{Index: 0, Version: 1}, {Index: 1, Version: 1}, {Index: 5, Version: 1}}))
	open, err := s.Fence(7, 1)
	must(t, err)
	if len(open) != 1 || open[0].Index != 0 {
		t.Fatalf("open after MarkClean: %v", open)
	}
	must(t, s.MarkClean(7, 1, []storeapi.ChunkVersion{{Index: 0, Version: 9}})) // another version: the holder does not know the members
	if open, _ := s.Fence(7, 1); len(open) != 1 {
		t.Error("a chunk was marked clean at another version")
	}
	must(t, s.MarkClean(7, 1, []storeapi.ChunkVersion{{Index: 0, Version: 1}}))
	if open, _ := s.Fence(7, 1); len(open) != 0 {
		t.Errorf("still open: %v", open)
	}
	must(t, write(s, idA, access, 0, pattern(2, bs)))
	if open, _ := s.Fence(7, 1); len(open) != 1 {
		t.Error("a chunk written after MarkClean is not open")
	}
}

func TestFlushesThatWaitShareOneSync(t *testing.T) {
	s, m := memStore(t, idA)
	must(t, write(s, idA, access, 0, pattern(2, bs)))
	must(t, s.Flush(7, 1)) // guards the table
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	running, release := make(chan struct{}), make(chan struct{})
	syncs := 0
	m.Fails(func(st disktest.Step) error {
		if st.Op == disktest.OpSync {
			if syncs++; syncs == 1 {
				close(running)
				<-release
			}
		}
		return nil
	})
	first := make(chan error, 1)
	go func() { first <- s.Flush(7, 1) }()
	<-running
	l := s.lookup(idA).top()
	s.markDirty(l) // a write was done after the sync had begun
	f := s.file(7, false)
	rest := make(chan error, 20)
	for range cap(rest) {
		go func() { rest <- s.Flush(7, 1) }()
	}
	for waiting := false; !waiting; { // until a caller has arrived
		f.flush.mu.Lock()
		waiting = f.flush.next != nil
		f.flush.mu.Unlock()
		runtime.Gosched()
	}
	close(release)
	must(t, <-first)
	for range cap(rest) {
		must(t, <-rest)
	}
	if syncs != 2 {
		t.Errorf("%d syncs, want 2: one for the first, one for all that came meanwhile", syncs)
	}
}

func TestFencedOutWriterWritesNothingAfterTheFence(t *testing.T) {
	s, m := memStore(t, idA)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	r := s.lookup(idA)
	r.mu.RLock() // a write in progress
	fenced := make(chan error, 1)
	go func() {
		_, err := s.Fence(7, 2)
		fenced <- err
	}()
	for s.file(7, false).epoch.Load() != 2 {
		runtime.Gosched()
	}
	select {
	case <-fenced:
		t.Error("Fence did not wait for the write under way")
	default:
	}
	r.mu.RUnlock()
	must(t, <-fenced)
	steps := m.Steps()
	wantErr(t, write(s, idA, access, 0, pattern(2, bs)), storeapi.ErrStaleEpoch{Have: 2})
	if m.Steps() != steps {
		t.Error("a refused write reached the disk")
	}
}

// R9unverified: writes that a replica got before its process crashed may not be durable.
func TestAFlushIsRefusedWhileAReplicaIsUnverified(t *testing.T) {
	for name, resolve := range map[string]func(*Store) error{
		"cleared": func(s *Store) error { return s.ClearUnverified(idA, 4, 0, false, nobody) },
		"demoted": func(s *Store) error { return s.Demote([]chunk.ID{idA}) },
	} {
		t.Run(name, func(t *testing.T) {
			s, m := memStore(t, idA)
			must(t, write(s, idA, access, 0, pattern(1, 8*bs)))
			m.Restart(false)
			s = opened(t, m, "cs", Options{})
			defer s.Close()
			wantErr(t, s.Flush(idA.File, access.Epoch), storeapi.ErrUnverified)
			must(t, resolve(s))
			must(t, s.Flush(idA.File, access.Epoch))
		})
	}
}
