package store

import (
	"bytes"
	"fmt"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
)

var catchingUp = storeapi.Access{Version: 1, Layer: 2, Peer: true, CatchUp: true}

// crashedBelowSnapshot returns an unverified replica with eight flushed blocks in its only layer.
func crashedBelowSnapshot(t *testing.T) (*Store, *disktest.Mem) {
	s, m := memStore(t, idA)
	must(t, write(s, idA, access, 0, pattern(1, 8*bs)))
	must(t, s.Flush(7, 1))
	m.Restart(true)
	_ = s.Close()
	return opened(t, m, "cs", Options{}), m
}

func catchUpWith(s *Store, data []byte) error {
	if err := s.CatchUp(idA, catchingUp, 2*bs, sumsOf(idA, 2*bs, data), data); err != nil {
		return err
	}
	return s.FinishCatchUp(idA, 1, 2, nobody)
}

func TestAReplicaCanBecomeTheSourceAfterACrashAtAnyStepOfItsCatchUp(t *testing.T) {
	bothWays(t, func(t *testing.T) {
		for _, blocks := range []int{1, 3} {
			for step, finished := 1, false; !finished; step++ {
				finished = crashDuringCatchUp(t, pattern(2, blocks*bs), step)
			}
		}
	})
}

func crashDuringCatchUp(t *testing.T, data []byte, step int) (finished bool) {
	when := fmt.Sprintf("%d bytes, step %d", len(data), step)
	s, m := crashedBelowSnapshot(t)
	m.AtomicPages(true)
	m.Dies(step)
	finished = catchUpWith(s, data) == nil
	m.Restart(true)
	_ = s.Close()
	s = opened(t, m, "cs", Options{})
	defer s.Close()
	if err := s.Clear(idA, Clearing{Version: 1, Unflushed: 2, Flushed: 1, Member: nobody}); err != nil {
		t.Fatalf("%s: %v", when, err)
	}
	old, top := pattern(1, 8*bs), access
	top.Layer = 2
	wantBytes(t, s, idA, access, 0, old)
	got, err := readAll(s, idA, top, 2*bs, uint32(len(data)))
	if unchanged := bytes.HasPrefix(old[2*bs:], got); err != nil || !bytes.Equal(got, data) && (finished || !unchanged) {
		t.Fatalf("%s: the blocks are neither all old nor all new: %v", when, err)
	}
	return finished
}

func TestAReplicaServesNothingUntilItsCatchUpIsFinished(t *testing.T) {
	s, _ := crashedBelowSnapshot(t)
	defer s.Close()
	data := pattern(2, bs)
	must(t, s.CatchUp(idA, catchingUp, 0, sumsOf(idA, 0, data), data))
	_, err := readAll(s, idA, access, 0, bs)
	wantErr(t, err, storeapi.ErrUnverified)
	wantErr(t, s.FinishCatchUp(idA, 2, 2, nobody), storeapi.ErrStaleVersion{Have: 1})
	must(t, s.FinishCatchUp(idA, 1, 2, nobody))
	wantErr(t, s.CatchUp(idA, catchingUp, 0, []uint32{chunk.Absent}, nil), errVerified)
}
