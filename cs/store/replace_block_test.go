package store

import (
	"bytes"
	"errors"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
	"pstorage/itest/harness/blockdata"
)

func replacing(old, data []byte) Replacement {
	return Replacement{Code: chunk.BlockSum(idA, 0, data), Data: data, If: func(_ uint32, now []byte) bool { return bytes.Equal(now, old) }}
}

func TestAFrozenBlockIsReplacedAsAWholeAfterACrashAtAnyStep(t *testing.T) {
	old, chosen, newer := blockdata.Colliding(1, bs), blockdata.Colliding(2, bs), blockdata.Colliding(3, bs)
	bothWays(t, func(t *testing.T) {
		for step, done := 1, false; !done && !t.Failed(); step++ {
			m := disktest.NewMem(uint64(step))
			created(t, m, "cs")
			s := opened(t, m, "cs", Options{})
			prepared(t, s, idA)
			must(t, write(s, idA, access, 0, old))
			must(t, write(s, idA, upperAccess, 0, newer))
			must(t, s.Flush(idA.File, 1))
			m.Dies(step)
			done = s.ReplaceBlock(idA, access, replacing(old, chosen)) == nil
			m.Kill()
			_ = s.Close() // the disk is dead
			m.Restart(true)

			s = opened(t, m, "cs", Options{})
			must(t, s.ClearUnverified(idA, 1, 0, false, nobody))
			if !done {
				must(t, s.ReplaceBlock(idA, access, replacing(old, chosen))) // would leave a torn block as it is
			}
			wantBytes(t, s, idA, access, 0, chosen)
			wantBytes(t, s, idA, upperAccess, 0, newer)
			must(t, s.Close())
		}
	})
}

func TestAReplacementCreatesItsLayerButWaitsForAMerge(t *testing.T) {
	old, chosen := blockdata.Colliding(1, bs), blockdata.Colliding(2, bs)
	s, _ := memStore(t, idA)
	must(t, write(s, idA, access, 0, old))
	must(t, s.ReplaceBlock(idA, upperAccess, replacing(old, chosen)))
	wantBytes(t, s, idA, access, 0, old)
	must(t, s.MarkGone(idA.File, 1, 2))
	if err := s.ReplaceBlock(idA, upperAccess, replacing(chosen, old)); !errors.Is(err, errMergePending) {
		t.Errorf("got %v, want %v", err, errMergePending)
	}
	must(t, s.Merge(idA, freely))
	wantBytes(t, s, idA, upperAccess, 0, chosen)
}
