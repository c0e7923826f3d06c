package store

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
)

func TestACheckpointLeavesNewFlagsToTheNextSync(t *testing.T) {
	for seed := range uint64(8) {
		m := disktest.NewMem(seed)
		must(t, Create(m, "cs"))
		must(t, AddJournal(m, "cs", "ssd", journalSize))
		s := opened(t, m, "cs", Options{})
		prepared(t, s, idA)
		must(t, write(s, idA, access, 0, pattern(1, bs)))
		name, syncs := s.layerName(idA, 1), 0
		m.Fails(func(step disktest.Step) error {
			if step.Op == disktest.OpSync && strings.HasSuffix(name, step.Name) {
				syncs++
			}
			return nil
		})
		if must(t, s.checkpoint()); syncs != 1 {
			t.Errorf("the checkpoint has synced the file %d times", syncs)
		}
		markIdle(t, s, idA)
		m.Fails(nil)
		m.Restart(true)
		f, err := m.Open(name)
		must(t, err)
		h, err := checkHeader(f, chunk.Header{ID: idA, Layer: 1, Blocks: s.lookup(idA).blocks})
		if must(t, err); !h.Guarded.Has(0) || s.lookup(idA).log.open.Load() {
			t.Errorf("seed %d: the replica is not clean, or its flags are %b", seed, h.Guarded)
		}
		_ = s.Close()
	}
}

func TestNewFlagsAreSyncedWithoutFurtherWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := journaledStore(t, journalSize, Options{}, idA)
		must(t, write(s, idA, access, 0, pattern(1, bs)))
		time.Sleep(2*checkpointInterval + time.Second)
		if dirty := s.lookup(idA).dirtyLayers(); len(dirty) > 0 {
			t.Error("the layer is still dirty after two checkpoints")
		}
	})
}
