package store

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/journal"
	"pstorage/cs/storeapi"
	"pstorage/itest/harness/effort"
)

// journaledStore is memStore with a journal of that many bytes.
func journaledStore(t *testing.T, size int64, o Options, ids ...chunk.ID) (*Store, *disktest.Mem) {
	t.Helper()
	m := disktest.NewMem(1)
	must(t, Create(m, "cs"))
	must(t, AddJournal(m, "cs", "ssd", size))
	s := opened(t, m, "cs", o)
	t.Cleanup(func() { _ = s.Close() })
	prepared(t, s, ids...)
	return s, m
}

// cut cuts the power and opens the store; unverified replicas have become the source.
func cut(t *testing.T, m *disktest.Mem, s *Store, version uint64) *Store {
	t.Helper()
	m.Restart(true)
	_ = s.Close()
	s = opened(t, m, "cs", Options{})
	t.Cleanup(func() { _ = s.Close() })
	for id, r := range inventory(s) {
		if r.Unverified != Sound && r.State != Stale {
			must(t, s.ClearUnverified(id, version, 0, false, nobody))
		}
	}
	return s
}

func TestFlushIsOneSyncOfTheJournal(t *testing.T) {
	s, m := journaledStore(t, journalSize, Options{}, idA, idB)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	must(t, write(s, idB, access, 0, pattern(2, bs)))
	var synced []string
	m.Fails(func(st disktest.Step) error {
		if st.Op == disktest.OpSync {
			synced = append(synced, st.Name)
		}
		return nil
	})
	must(t, s.Flush(7, 1))
	must(t, s.Flush(7, 1))
	data := pattern(3, bs)
	must(t, s.Write(idA, access, bs, data, sumsOf(idA, bs, data), true))
	m.Fails(nil)
	if fmt.Sprint(synced) != "[ssd/journal ssd/journal]" {
		t.Errorf("synced: %v", synced)
	}
	s = cut(t, m, s, 1)
	wantBytes(t, s, idA, access, 0, append(pattern(1, bs), data...))
	wantBytes(t, s, idB, access, 0, pattern(2, bs))
}

func TestRecordsOfARemovedReplicaAreNotItsSuccessors(t *testing.T) {
	s, m := journaledStore(t, journalSize, Options{}, idA)
	must(t, write(s, idA, access, 0, pattern(1, 4*bs)))
	must(t, s.Flush(7, 1))
	must(t, s.Remove([]chunk.ID{idA}))
	prepared(t, s, idA)
	must(t, write(s, idA, access, bs, pattern(2, bs)))
	must(t, s.Flush(7, 1))
	s = cut(t, m, s, 1)
	want := make([]byte, 4*bs)
	copy(want[bs:], pattern(2, bs))
	wantBytes(t, s, idA, access, 0, want)
}

func TestRecordsOlderThanARebuildAreNotReplayedOverIt(t *testing.T) {
	s, m := journaledStore(t, journalSize, Options{}, idA)
	must(t, write(s, idA, access, 0, pattern(1, 4*bs)))
	must(t, s.Flush(7, 1))
	must(t, s.Demote([]chunk.ID{idA}))
	must(t, errors.Join(s.Prepare([]Preparation{rebuilt(idA, 2, 1)})...))
	v2 := atVersion(2)
	must(t, write(s, idA, v2, 3*bs, pattern(4, bs))) // by a client, during the pull
	_, err := s.Pull(idA, 2, 1, 0, 0, sumsOf(idA, 0, pattern(3, 2*bs)), pattern(3, 2*bs))
	must(t, err)
	must(t, s.SyncReplica(idA, 2))
	must(t, write(s, idA, v2, 2*bs, pattern(5, bs)))
	must(t, s.Flush(7, 1))
	must(t, s.Promote(idA, 2))
	must(t, s.Flush(7, 1))
	s = cut(t, m, s, 2)
	want := append(append(pattern(3, 2*bs), pattern(5, bs)...), pattern(4, bs)...)
	wantBytes(t, s, idA, v2, 0, want)
}

func TestAFullJournalHoldsWritersBackAndFailsNothing(t *testing.T) {
	s, m := journaledStore(t, 64<<10, Options{}, idA, idB)
	want := map[chunk.ID][]byte{idA: make([]byte, 32*bs), idB: make([]byte, 32*bs)}
	for i := range uint64(300) {
		id := []chunk.ID{idA, idB}[i%2]
		off := uint32(i*7%32) * bs
		must(t, write(s, id, access, off, pattern(i, bs)))
		copy(want[id][off:], pattern(i, bs))
	}
	must(t, s.Flush(7, 1))
	if st, _ := s.JournalStats(); st.Checkpoints < 10 || st.Records != 300 {
		t.Errorf("%+v", st)
	}
	wantErr(t, write(s, idA, access, 0, pattern(1, 32*bs)), storeapi.ErrInvalid) // could never fit
	s = cut(t, m, s, 1)
	wantBytes(t, s, idA, access, 0, want[idA])
	wantBytes(t, s, idB, access, 0, want[idB])
}

func TestAFailedJournalEndsWhatItAloneMayHave(t *testing.T) {
	for _, op := range []disktest.Op{disktest.OpSync, disktest.OpWrite} {
		tr := &reports{}
		idC := chunk.ID{File: 7, Index: 2}
		s, m := journaledStore(t, journalSize, Options{OnBadReplica: tr.add}, idA, idB, idC)
		must(t, write(s, idA, access, 0, pattern(1, bs)))
		must(t, write(s, idB, access, 0, pattern(2, bs)))
		must(t, s.MarkClean(7, 1, []storeapi.ChunkVersion{{Index: 1, Version: 1}})) // the files have it
		failing(m, op, "ssd/", disk.ErrIO)
		err := write(s, idA, access, bs, pattern(3, bs))
		if err == nil {
			err = s.Flush(7, 1)
		}
		wantErr(t, err, storeapi.ErrIO)
		m.Fails(nil)
		wantErr(t, s.Flush(7, 1), storeapi.ErrIO)
		for _, id := range []chunk.ID{idA, idB, idC} {
			wantErr(t, write(s, id, access, 0, pattern(1, bs)), storeapi.ErrIO)
		}
		wantBytes(t, s, idB, access, 0, pattern(2, bs))
		if all := inventory(s); all[idA].State != Stale || all[idB].State != InSync || all[idC].State != InSync {
			t.Errorf("%s: %+v", op, all)
		}
		s.Close()
		if tr.count() != 2 { // the store, and the replica
			t.Errorf("%s: reported %v", op, tr.seen)
		}
		m.Restart(true)
		s = opened(t, m, "cs", Options{})
		if all := inventory(s); all[idA].State != Stale || all[idB].Unverified != Sound {
			t.Errorf("%s: after a restart %+v", op, all)
		}
		wantBytes(t, s, idB, access, 0, pattern(2, bs))
		must(t, s.Close())
	}
}

func TestACheckpointThatFailsEndsTheReplicaAndKeepsTheOthers(t *testing.T) {
	s, m := journaledStore(t, journalSize, Options{}, idA, idB)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	must(t, write(s, idB, access, 0, pattern(2, bs)))
	must(t, s.Flush(7, 1))
	failing(m, disktest.OpSync, "00000000.", disk.ErrIO)
	must(t, s.checkpoint())
	m.Fails(nil)
	wantErr(t, s.Flush(7, 1), storeapi.ErrIO) // a member has lost writes
	s = cut(t, m, s, 1)
	if got := inventory(s)[idA].State; got != Stale {
		t.Errorf("the replica is %s", got)
	}
	wantBytes(t, s, idB, access, 0, pattern(2, bs))
}

func TestACheckpointWaitsUntilAFailedReplicaIsOnRecord(t *testing.T) {
	blocked, release := make(chan struct{}, 8), make(chan struct{})
	s, m := journaledStore(t, journalSize, Options{OnBadReplica: func(chunk.ID, string, bool) { blocked <- struct{}{}; <-release }}, idA, idB)
	defer close(release)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	must(t, write(s, idB, access, 0, pattern(2, bs)))
	must(t, s.Flush(7, 1))
	s.reportBad(s.lookup(idB), "something", false) // keeps the reporter busy
	<-blocked
	failing(m, disktest.OpSync, "00000000.", disk.ErrIO)
	must(t, s.checkpoint())
	m.Restart(true)
	again := opened(t, m, "cs", Options{})
	defer again.Close()
	if got := inventory(again)[idA].State; got != Stale {
		t.Errorf("the replica is %s", got)
	}
}

// A checkpoint may share a failed sync with other callers, and get the error when the replica was
// dropped for it already. If the checkpoint failed, the journal would end.
func TestACheckpointGoesOnWithoutAReplicaThatWasDropped(t *testing.T) {
	s, _ := journaledStore(t, journalSize, Options{}, idA, idB)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	must(t, write(s, idB, access, 0, pattern(2, bs)))
	l := s.lookup(idA).top()
	others := &shared{done: make(chan struct{}), err: s.failSync(l, true, disk.ErrIO)}
	close(others.done)
	l.sync.next = others
	must(t, s.Demote([]chunk.ID{idA}))
	must(t, s.checkpoint())
}

func TestWhatWasCleanIsNotUndoneByAnOlderRecord(t *testing.T) {
	for seed := range effort.Seeds(t, 20) {
		m := disktest.NewMem(seed)
		must(t, Create(m, "cs"))
		must(t, AddJournal(m, "cs", "ssd", journalSize))
		s := opened(t, m, "cs", Options{})
		prepared(t, s, idA)
		must(t, write(s, idA, access, 0, pattern(1, bs)))
		must(t, s.Flush(7, 1))
		must(t, write(s, idA, access, 0, pattern(2, bs)))
		must(t, s.MarkClean(7, 1, []storeapi.ChunkVersion{{Index: 0, Version: 1}}))
		must(t, write(s, idA, access, bs, pattern(3, bs)))
		s = cut(t, m, s, 1)
		wantBytes(t, s, idA, access, 0, pattern(2, bs))
		must(t, s.Close())
	}
}

func TestAReplicaThatCannotTakeTheReplayBecomesStale(t *testing.T) {
	s, m := journaledStore(t, journalSize, Options{}, idA, idB)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	must(t, write(s, idB, access, 0, pattern(2, bs)))
	must(t, s.Flush(7, 1))
	name := s.layerName(idA, 1)
	m.Restart(false)
	_ = s.Close()
	m.Fails(func(step disktest.Step) error {
		if step.Name == name && step.Op == disktest.OpWrite {
			return disk.ErrIO
		}
		return nil
	})
	s = opened(t, m, "cs", Options{})
	defer s.Close()
	if all := inventory(s); all[idA].State != Stale || all[idB].State != InSync {
		t.Errorf("%+v", all)
	}
}

func TestAStoreIsNotOpenedWithoutItsJournal(t *testing.T) {
	s, m := journaledStore(t, journalSize, Options{}, idA, idB)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	must(t, write(s, idB, access, 0, pattern(2, bs)))
	must(t, s.MarkClean(7, 1, []storeapi.ChunkVersion{{Index: 1, Version: 1}}))
	m.Restart(false)
	_ = s.Close()
	must(t, journal.Remove(m, "ssd"))
	for range 2 {
		_, err := Open(m, "cs", Options{})
		wantErr(t, err, ErrJournal)
		wantErr(t, err, fs.ErrNotExist)
		wantErr(t, DropJournal(m, "cs"), ErrJournal)
		_, err = Repair(m, "cs", RepairOptions{}, func(string) {})
		wantErr(t, err, ErrJournal)
	}
	n, err := LoseJournal(m, "cs")
	if must(t, err); n != 2 {
		t.Errorf("%d replicas are incomplete", n)
	}
	_, err = LoseJournal(m, "cs")
	wantErr(t, err, ErrNoJournal)
	s = opened(t, m, "cs", Options{})
	defer s.Close()
	if all := inventory(s); all[idA].Unverified != Outdated || all[idB].Unverified != Outdated {
		t.Errorf("%+v", all)
	}
	must(t, s.ClearUnverified(idB, 1, 1, true, nobody)) // as a last resort
	wantBytes(t, s, idB, access, 0, pattern(2, bs))
	// Its data serve as a base: only blocks that differ from the source are pulled.
	must(t, errors.Join(s.Prepare([]Preparation{rebuilt(idA, 2, 1)})...))
	codes := make([]uint32, 1)
	must(t, s.Table(idA, storeapi.Access{Version: 2, Layer: 1, Peer: true}, 0, bs, codes, true))
	if !chunk.HasData(codes[0]) {
		t.Error("the base is not used")
	}
}

func TestAStoreThatWasClosedLosesNothingWithItsJournal(t *testing.T) {
	s, m := journaledStore(t, journalSize, Options{}, idA)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	must(t, s.Close())
	must(t, journal.Remove(m, "ssd"))
	_, err := Open(m, "cs", Options{})
	wantErr(t, err, ErrJournal)
	n, err := LoseJournal(m, "cs")
	if must(t, err); n != 0 {
		t.Errorf("%d replicas are incomplete", n)
	}
	s = opened(t, m, "cs", Options{})
	defer s.Close()
	wantBytes(t, s, idA, access, 0, pattern(1, bs))
}

// changeOps are the offline operations on a store that was killed with all writes in its journal.
var changeOps = map[string]func(m *disktest.Mem) error{
	"add":    func(m *disktest.Mem) error { return AddJournal(m, "cs", "ssd2", journalSize) },
	"drop":   func(m *disktest.Mem) error { return DropJournal(m, "cs") },
	"resize": func(m *disktest.Mem) error { return ResizeJournal(m, "cs", 2*journalSize) },
}

func TestACrashWhileTheJournalIsChangedLosesNothing(t *testing.T) {
	effort.Slow(t)
	for name, op := range changeOps {
		for _, power := range []bool{false, true} {
			for step := 1; changeAt(t, name, op, step, power); step++ {
			}
		}
	}
}

func changeAt(t *testing.T, name string, op func(*disktest.Mem) error, step int, power bool) bool {
	m := disktest.NewMem(uint64(step))
	must(t, Create(m, "cs"))
	if name != "add" {
		must(t, AddJournal(m, "cs", "ssd", journalSize))
	}
	s := opened(t, m, "cs", Options{})
	prepared(t, s, idA)
	must(t, write(s, idA, access, 0, pattern(1, 3*bs)))
	must(t, s.Flush(7, 1))
	m.Restart(power)
	_ = s.Close()
	m.Dies(step)
	err := op(m)
	m.Restart(power)
	s = opened(t, m, "cs", Options{})
	defer s.Close()
	has := s.journal != nil
	if err == nil && has != (name != "drop") {
		t.Errorf("after %s there is a journal: %t", name, has)
	}
	if r := inventory(s)[idA]; r.State != InSync || r.Unverified == Sound {
		t.Errorf("%s, step %d: %+v", name, step, r)
	}
	must(t, s.ClearUnverified(idA, 1, 0, false, nobody))
	wantBytes(t, s, idA, access, 0, pattern(1, 3*bs))
	return err != nil
}

// After an interrupted attempt, the journal's directory may exist without being durable.
func TestAJournalOutlastsPowerInADirectoryThatWasJustMade(t *testing.T) {
	m := disktest.NewMem(1)
	created(t, m, "cs")
	must(t, m.MkdirAll("ssd"))
	must(t, AddJournal(m, "cs", "ssd", journalSize))
	m.Forgets(true)
	m.Restart(true)
	must(t, opened(t, m, "cs", Options{}).Close())
}

func TestJournalIsAddedResizedAndDropped(t *testing.T) {
	m := disktest.NewMem(1)
	must(t, Create(m, "cs"))
	wantErr(t, DropJournal(m, "cs"), ErrNoJournal)
	wantErr(t, ResizeJournal(m, "cs", journalSize), ErrNoJournal)
	if info, err := Journal(m, "cs"); info != nil || err != nil {
		t.Errorf("a store without: %+v, %v", info, err)
	}
	must(t, AddJournal(m, "cs", "ssd", journalSize))
	wantErr(t, AddJournal(m, "cs", "ssd2", journalSize), ErrHasJournal)
	s := opened(t, m, "cs", Options{})
	prepared(t, s, idA)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	must(t, s.Flush(7, 1))
	m.Restart(false)
	_ = s.Close()
	info, err := Journal(m, "cs")
	if must(t, err); info.Records != 1 || info.Size != journalSize || info.Dir != "ssd" || info.Damage != nil {
		t.Errorf("%+v", info)
	}
	out := &strings.Builder{}
	must(t, Dump(m, "cs", out, nil))
	if !strings.Contains(out.String(), "write journal in ssd") || !strings.Contains(out.String(), "1 records to replay") {
		t.Error(out)
	}
	must(t, ResizeJournal(m, "cs", 2*journalSize))
	info, err = Journal(m, "cs")
	if must(t, err); info.Records != 0 || info.Size != 2*journalSize || info.Dir != "ssd" {
		t.Errorf("%+v", info)
	}
	must(t, DropJournal(m, "cs"))
	if _, err := m.List("ssd"); err == nil {
		t.Error("the journal's directory is left")
	}
	must(t, AddJournal(m, "cs", "ssd", journalSize))
	must(t, journal.Remove(m, "ssd"))
	found := 0
	_, err = Check(m, "cs", func(p Problem) {
		if p.Severity == Damage && strings.Contains(p.What, "write journal") {
			found++
		}
	})
	if must(t, err); found != 1 {
		t.Error("the check does not miss the journal")
	}
}

// A bad block of a replica, which may be the last one, does not keep an administrator from changing
// or removing the journal.
func TestJournalsAreChangedBesideDamage(t *testing.T) {
	s, m, _ := reportingStore(t, idA)
	must(t, write(s, idA, access, 0, pattern(1, 2*bs)))
	must(t, s.MarkClean(7, 1, []storeapi.ChunkVersion{{Index: 0, Version: 1}}))
	flip(t, m, s.layerName(idA, 1), dataAt(0))
	if v := verified(t, s, idA); v.Bad != 1 {
		t.Fatalf("%+v", v)
	}
	must(t, s.Close())
	must(t, AddJournal(m, "cs", "ssd", journalSize))
	must(t, ResizeJournal(m, "cs", 2*journalSize))
	must(t, DropJournal(m, "cs"))
}

// An error that is temporary, or can be fixed outside of the store, must cost neither the journal
// nor a replica.
func TestAReplayIsRepeatedWhenTheJournalWasBusy(t *testing.T) {
	tooMany := fmt.Errorf("%w: %w", disk.ErrIO, syscall.EMFILE)
	denied := fmt.Errorf("%w: %w", disk.ErrIO, syscall.EACCES)
	for _, h := range []struct {
		op   disktest.Op
		on   string
		with error
	}{
		{disktest.OpWrite, "00000000.", disk.ErrNoSpace}, {disktest.OpSync, "00000000.", disk.ErrNoSpace}, {disktest.OpOpen, "00000000.", tooMany},
		{disktest.OpOpen, "ssd/", denied},
	} {
		s, m := journaledStore(t, journalSize, Options{}, idA)
		must(t, write(s, idA, access, 0, pattern(1, bs)))
		must(t, s.Flush(7, 1))
		m.Restart(true)
		_ = s.Close()
		failing(m, h.op, h.on, h.with)
		for range 2 {
			_, err := Open(m, "cs", Options{})
			if !errors.Is(err, ErrJournalBusy) || errors.Is(err, ErrJournal) {
				t.Errorf("%s of %s fails: %v", h.op, h.on, err)
			}
		}
		m.Fails(nil)
		wantBytes(t, cut(t, m, s, 1), idA, access, 0, pattern(1, bs))
	}
}

// A disk may fail a write once and accept it the next time. The journal has the data that the
// failed sync has lost, and the store rewrites the rest of the file too.
func TestAReplayWhoseSyncHasFailedIsRepeated(t *testing.T) {
	for _, op := range []disktest.Op{disktest.OpSync, disktest.OpWrite, disktest.OpOpen} {
		s, m := journaledStore(t, journalSize, Options{}, idA, idB)
		must(t, write(s, idA, access, 0, pattern(1, 4*bs)))
		must(t, write(s, idB, access, 0, pattern(2, bs)))
		must(t, s.Flush(7, 1))
		l := s.lookup(idA).top() // the process ends before the write is appended to the journal
		_, err := l.f.WriteAt(pattern(3, bs), l.offset(4))
		must(t, err)
		_, err = l.f.WriteAt(chunk.EncodeCodes(make([]byte, chunk.CodeSize), sumsOf(idA, 4*bs, pattern(3, bs))), chunk.CodeOffset(4))
		must(t, err)
		m.Restart(false)
		_ = s.Close()
		failed := false
		m.Fails(func(st disktest.Step) error {
			if failed || st.Op != op || !strings.Contains(st.Name, "00000000.") {
				return nil
			}
			failed = true
			return disk.ErrIO
		})
		s = opened(t, m, "cs", Options{})
		if got := inventory(s)[idA]; !failed || got.State != InSync || got.Unverified != MachineDied { // writes that were not flushed may be lost
			t.Errorf("%s has failed: %t, the replica is %+v", op, failed, got)
		}
		must(t, s.ClearUnverified(idA, 1, 0, false, nobody))
		m.Forgets(true)
		s = cut(t, m, s, 1)
		wantBytes(t, s, idA, access, 0, append(pattern(1, 4*bs), pattern(3, bs)...))
		wantBytes(t, s, idB, access, 0, pattern(2, bs))
	}
}
