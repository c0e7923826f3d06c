package store

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
)

// dropped describes the replica of droppedStore. Layer 3 began after the drop.
var dropped = Revival{ID: idA, Blocks: testBlocks, Layers: []uint32{1, 2, 3}, Epoch: 2, Departed: 1, Complete: 1}

// droppedStore has a stale replica with blocks 0 to 3 in layer 1, and 2 to 5 in layer 2.
func droppedStore(t *testing.T, seed uint64) (s *Store, m *disktest.Mem, snapshot, volume []byte) {
	m = crashDisk(seed)
	created(t, m, "cs")
	s = opened(t, m, "cs", Options{})
	prepared(t, s, idA)
	snapshot = append(pattern(1, 4*bs), make([]byte, 4*bs)...)
	volume = slices.Concat(snapshot[:2*bs], pattern(2, 4*bs), snapshot[6*bs:])
	must(t, write(s, idA, access, 0, snapshot[:4*bs]))
	must(t, write(s, idA, storeapi.Access{Epoch: 1, Version: 1, Layer: 2}, 2*bs, volume[2*bs:6*bs]))
	must(t, s.Flush(idA.File, 1))
	must(t, s.Demote([]chunk.ID{idA}))
	return s, m, snapshot, volume
}

func atLayer(layer uint32) storeapi.Access {
	return storeapi.Access{Version: 1, Layer: layer, Peer: true}
}

func wantAllLost(t *testing.T, s *Store, layer uint32) {
	t.Helper()
	codes := make([]uint32, testBlocks)
	must(t, s.Table(idA, atLayer(layer), 0, testBlocks*bs, codes, false))
	if slices.ContainsFunc(codes, func(code uint32) bool { return code != chunk.Lost }) {
		t.Fatalf("layer %d shows blocks that are not lost", layer)
	}
}

func salvaged(t *testing.T, s *Store, wantKept uint32) {
	t.Helper()
	must(t, s.Demote([]chunk.ID{idA}))
	kept, masked, err := s.Reviver(dropped).Salvage()
	if must(t, err); kept != wantKept || !masked {
		t.Fatalf("kept layer %d, masked %t", kept, masked)
	}
	wantAllLost(t, s, 3)
}

func restore(s *Store) error {
	return s.Reviver(dropped).Restore(storeapi.Access{Version: 1, Peer: true, Own: true}, func(int) error { return nil })
}

// The first power cut also shows that a stale replica gets its flushed writes from the journal.
func TestASalvageLosesNothingWhereverThePowerFails(t *testing.T) {
	bothWays(t, func(t *testing.T) {
		for step, finished := 1, false; !finished; step++ {
			s, m, snapshot, volume := droppedStore(t, uint64(step))
			m.Forgets(step%2 == 1)
			m.Dies(step)
			_, _, err := s.Reviver(dropped).Salvage()
			finished = err == nil
			m.Kill()
			_ = s.Close()
			m.Restart(true)
			_, inPlace := m.Allocated(s.layerName(idA, 2))
			_, aside := m.Allocated("cs/outdated/7.0.1/layer-2")
			s = opened(t, m, "cs", Options{})
			salvaged(t, s, 1)
			wantAllLost(t, s, 2)
			wantBytes(t, s, idA, atLayer(1), 0, snapshot)
			must(t, restore(s))
			wantBytes(t, s, idA, atLayer(1), 0, snapshot)
			if inPlace != nil && aside != nil { // unlike ext4 and XFS, this disk can lose a file in a rename
				wantAllLost(t, s, 3)
			} else {
				wantBytes(t, s, idA, atLayer(3), 0, volume)
			}
			must(t, s.Close())
		}
	})
}

func TestARestorationKeepsNewerWritesAndCanBeRepeated(t *testing.T) {
	s, m, _, volume := droppedStore(t, 1)
	defer s.Close()
	salvaged(t, s, 1)
	copy(volume[3*bs:], pattern(3, bs))
	must(t, write(s, idA, storeapi.Access{Epoch: 2, Version: 1, Layer: 3}, 3*bs, volume[3*bs:4*bs]))
	must(t, errors.Join(restore(s), restore(s)))
	wantBytes(t, s, idA, atLayer(3), 0, volume)
	if left, err := m.List("cs/" + outdatedName); err != nil || len(left) > 0 {
		t.Errorf("%v is left: %v", left, err)
	}
}

func TestARestorationDoesNotUncoverWhatAMergeHasDeleted(t *testing.T) {
	s, _, _, volume := droppedStore(t, 1)
	defer s.Close()
	salvaged(t, s, 1)
	must(t, errors.Join(s.MarkGone(idA.File, 1, 2), s.Merge(idA, func(int) error { return nil }), restore(s)))
	wantBytes(t, s, idA, atLayer(3), 2*bs, volume[2*bs:6*bs])
	codes := make([]uint32, 1)
	if must(t, s.Table(idA, atLayer(3), 0, bs, codes, false)); codes[0] != chunk.Lost {
		t.Errorf("a block of the merged layer has the code %x", codes[0])
	}
}

func TestASalvageKeepsOnlyLayersThatAreAsTheyWere(t *testing.T) {
	resync := func(t *testing.T, s *Store) {
		must(t, s.Prepare([]Preparation{{ID: idA, Blocks: testBlocks, Layers: dropped.Layers, Epoch: 1, Version: 3, State: Syncing}})[0])
	}
	for name, test := range map[string]struct {
		since func(*testing.T, *Store)
		kept  uint32
	}{
		"an aborted resync":      {resync, 1},
		"a rebuild from scratch": {func(t *testing.T, s *Store) { must(t, s.Remove([]chunk.ID{idA})); resync(t, s) }, 0},
		"a resync that has removed a block": {func(t *testing.T, s *Store) {
			resync(t, s)
			_, err := s.Pull(idA, 3, 1, 0, 0, []uint32{chunk.Absent}, nil)
			must(t, err)
		}, 0},
		"damage":             {func(t *testing.T, s *Store) { must(t, s.Quarantine(idA)) }, 0},
		"a deleted snapshot": {func(t *testing.T, s *Store) { must(t, s.MarkGone(idA.File, 1, 2)) }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s, _, _, _ := droppedStore(t, 1)
			defer s.Close()
			test.since(t, s)
			for range 2 { // the first may not be committed
				must(t, s.Demote([]chunk.ID{idA}))
				if kept, masked, err := s.Reviver(dropped).Salvage(); err != nil || kept != test.kept || !masked {
					t.Fatalf("kept layer %d, masked %t: %v", kept, masked, err)
				}
			}
		})
	}
}

type imageBuffer []byte

func (b imageBuffer) WriteAt(p []byte, off int64) (int, error) { return copy(b[off:], p), nil }

func TestAnOutdatedReplicaIsExportedBeforeAndAfterItsSalvage(t *testing.T) {
	s, m, _, volume := droppedStore(t, 1)
	for _, when := range []string{"before", "after"} {
		must(t, s.Close())
		image := make(imageBuffer, len(volume))
		done, err := Export(m, "cs", idA.File, image)
		if err != nil || !bytes.Equal(image, volume) || done.Blocks != 6 || done.Unreadable != 0 || done.Size != testBlocks*bs {
			t.Fatalf("%s the salvage, the export has other data or the result %+v: %v", when, done, err)
		}
		s = opened(t, m, "cs", Options{})
		salvaged(t, s, 1)
	}
	must(t, s.Close())
}
