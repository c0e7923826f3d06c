package store

import (
	"errors"
	"testing"

	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
)

// tornStore is an unverified replica with three torn blocks: 1 and 2 of the top layer, 5 of the one
// below.
func tornStore(t *testing.T) (*Store, *disktest.Mem, storeapi.Access) {
	s, m := memStore(t, idA)
	must(t, write(s, idA, access, 0, pattern(1, 8*bs)))
	must(t, s.Flush(7, 1)) // as before every new layer
	top := access
	top.Layer = 2
	must(t, write(s, idA, top, 0, pattern(2, 4*bs)))
	checkpointed(t, s) // else the journal repairs them
	tear := func(layer, block uint32) {
		f := s.lookup(idA).layer(layer).f
		_, err := f.WriteAt([]byte("torn"), dataAt(block)+512)
		must(t, err)
	}
	tear(2, 1)
	tear(2, 2)
	tear(1, 5)
	m.Restart(false)
	s = opened(t, m, "cs", Options{})
	t.Cleanup(func() { _ = s.Close() })
	return s, m, top
}

func TestClearedReplicaHasOtherCopiesOrItsOwnBytesUnderANewSum(t *testing.T) {
	bothWays(t, testClearedReplicaHasOtherCopiesOrItsOwnBytesUnderANewSum)
}

func testClearedReplicaHasOtherCopiesOrItsOwnBytesUnderANewSum(t *testing.T) {
	s, m, top := tornStore(t)
	other := pattern(9, bs)
	ask := func(layer, block uint32) Answer {
		if layer == 2 && block == 1 {
			return copyOf(other)
		}
		return Answer{}
	}
	if err := s.Clear(idA, Clearing{Version: 4, ProvenOnly: true, Member: ask}); !errors.Is(err, ErrUnproven) || s.lookup(idA).unverified == Sound {
		t.Errorf("a block was kept without proof: %v", err)
	}
	must(t, s.ClearUnverified(idA, 4, 0, false, ask))
	top.Version = 4
	want := pattern(2, 4*bs)
	copy(want[bs:], other)
	copy(want[2*bs+512:], "torn")
	wantBytes(t, s, idA, top, 0, want)
	wantBytes(t, s, idA, top, 4*bs, pattern(1, 8*bs)[4*bs:5*bs])
	_, err := readAll(s, idA, top, 5*bs, bs)
	wantErr(t, err, storeapi.ErrCorrupt{Block: 5}) // no client was overwriting the frozen layer, so this is damage
	if r := inventory(s)[idA]; r.Unverified != Sound || r.Version != 4 || r.State != InSync {
		t.Errorf("the replica is %+v", r)
	}
	if open, _ := s.Fence(7, 1); len(open) != 1 {
		t.Error("the replica left the activity log")
	}
	must(t, s.Close())
	m.Restart(true)
	s = opened(t, m, "cs", Options{})
	defer s.Close()
	wantBytes(t, s, idA, top, 0, want)
}

func TestRotInAFlushedSnapshotIsNotAcceptedEvenInTheLastLayer(t *testing.T) {
	s, _, top := tornStore(t)
	must(t, s.ClearUnverified(idA, top.Version, top.Layer+1, true, nobody))
	_, err := readAll(s, idA, top, bs, bs)
	wantErr(t, err, storeapi.ErrCorrupt{Block: 1})
}

// The replica that becomes the source may be the last one. A full disk must not end it.
func TestAReplicaIsClearedOnAFullDisk(t *testing.T) {
	bothWays(t, func(t *testing.T) {
		s, m := memStore(t)
		p := preparation(idA)
		p.Blocks = 4 * tablePage // unused pages of the table take no space
		must(t, errors.Join(s.Prepare([]Preparation{p})...))
		must(t, write(s, idA, access, 0, pattern(1, 8*bs)))
		checkpointed(t, s)
		_, err := s.lookup(idA).layer(1).f.WriteAt([]byte("torn"), s.lookup(idA).layer(1).offset(3)+512)
		must(t, err)
		m.Restart(false)
		s = opened(t, m, "cs", Options{})
		defer s.Close()
		limited(t, m, s, 0)
		must(t, s.ClearUnverified(idA, 4, 0, false, nobody))
		a := access
		a.Version = 4
		wantBytes(t, s, idA, a, 0, pattern(1, 3*bs))
	})
}

// If a block's data never reached the disk, other replicas have them. Storing them needs space,
// which may become free later.
func TestACopyThatHasNoRoomYetIsNoDamage(t *testing.T) {
	bothWays(t, func(t *testing.T) {
		s, m := memStore(t, idA)
		data := pattern(1, 8*bs)
		must(t, write(s, idA, access, 0, data))
		checkpointed(t, s)
		must(t, s.lookup(idA).layer(1).f.Punch(s.lookup(idA).layer(1).offset(3), bs))
		m.Restart(false)
		s = opened(t, m, "cs", Options{})
		defer s.Close()
		limited(t, m, s, 0)
		other := func(layer, block uint32) Answer { return copyOf(data[block*bs:][:bs]) }
		wantErr(t, s.ClearUnverified(idA, 4, 0, false, other), storeapi.ErrNoSpace)
		m.Limit(0)
		must(t, s.ClearUnverified(idA, 4, 0, false, other))
		a := access
		a.Version = 4
		wantBytes(t, s, idA, a, 0, data)
	})
}

func TestCrashWhileClearingLeavesTheReplicaUnverified(t *testing.T) {
	bothWays(t, testCrashWhileClearingLeavesTheReplicaUnverified)
}

func testCrashWhileClearingLeavesTheReplicaUnverified(t *testing.T) {
	for step := 1; ; step++ {
		s, m, top := tornStore(t)
		m.Dies(step)
		err := s.ClearUnverified(idA, 4, 0, false, nobody)
		m.Restart(true)
		s = opened(t, m, "cs", Options{})
		r := inventory(s)[idA]
		if r.Unverified == Sound { // in the log again, since it was cleared
			t.Fatalf("step %d: %+v", step, r)
		}
		must(t, s.ClearUnverified(idA, 5, 0, false, nobody))
		top.Version = 5
		_, readErr := readAll(s, idA, top, 0, 4*bs)
		must(t, readErr)
		must(t, s.Close())
		if err == nil {
			return
		}
	}
}

func TestOnlyAMemberCanBeCleared(t *testing.T) { bothWays(t, testOnlyAMemberCanBeCleared) }

func testOnlyAMemberCanBeCleared(t *testing.T) {
	s, _, _ := tornStore(t)
	wantErr(t, s.ClearUnverified(idA, 0, 0, false, nil), storeapi.ErrStaleVersion{Have: 1})
	wantErr(t, s.ClearUnverified(idB, 1, 0, false, nil), storeapi.ErrNoChunk)
	must(t, s.Quarantine(idA))
	wantErr(t, s.ClearUnverified(idA, 4, 0, false, nil), storeapi.ErrStaleReplica)
}
