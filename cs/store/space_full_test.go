package store

import (
	"errors"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
)

// The disk runs out of space at each step of creating and writing a provisional file.
func TestANewLayerOnAFullDiskFailsOnlyItsWrite(t *testing.T) {
	for seed := range uint64(4) {
		for free, done := int64(0), false; !done; free++ {
			r := startNewFileRun(t, seed, seed >= 2)
			checkpointed(t, r.s)
			limited(t, r.m, r.s, free)
			err := write(r.s, idA, inLayer(2), 4*bs, r.data)
			if done = err == nil; !done {
				wantErr(t, err, storeapi.ErrNoSpace)
			}
			must(t, r.s.Flush(7, 1))
			r.m.Restart(true)
			_ = r.s.Close() // too late to save anything
			s := opened(t, r.m, "cs", Options{})
			must(t, s.ClearUnverified(idA, 1, 2, false, nobody))
			if wantBytes(t, s, idA, inLayer(2), 0, r.data); done {
				wantBytes(t, s, idA, inLayer(2), 4*bs, r.data)
			}
			must(t, s.Close())
		}
	}
}

// The power cut takes a provisional file, and its space is in use when the store starts.
func TestTheHeldReserveLetsAStoreRecoverOnAFullDisk(t *testing.T) {
	for seed := range uint64(8) {
		m, data := disktest.NewMem(seed), pattern(1, 2*bs)
		o := Options{InternalJournal: journalSize, HeldReserve: 16 * bs}
		must(t, Create(m, "cs"))
		s := opened(t, m, "cs", o)
		held, err := m.Open("cs/" + heldName)
		must(t, err)
		must(t, errors.Join(held.Sync(), held.Close(), m.SyncDir("cs"))) // as the kernel has long done
		prepared(t, s, idA)
		must(t, write(s, idA, access, 0, data))
		must(t, s.Flush(7, 1))
		m.Forgets(seed%2 == 0)
		m.Restart(true)
		_ = s.Close() // too late to save anything
		limited(t, m, s, 0)
		s = opened(t, m, "cs", o)
		must(t, s.ClearUnverified(idA, 1, 1, false, nobody))
		wantBytes(t, s, idA, access, 0, data)
		must(t, s.Close())
	}
}

func TestAWriteThatRunsOutOfSpaceCountsAsAChange(t *testing.T) {
	s, m := memStore(t, idA)
	must(t, s.BumpAll([]Bump{{idA, 2}})[0])
	before := s.History(idA).Unchanged(2, 1, 0)
	limited(t, m, s, 2)
	wantErr(t, write(s, idA, storeapi.Access{Epoch: 1, Version: 2, Layer: 1}, 0, pattern(1, 4*bs)), storeapi.ErrNoSpace)
	if after := s.History(idA).Unchanged(2, 1, 0); before != 1 || after != 0 {
		t.Errorf("unchanged regions: %b before, %b after", before, after)
	}
}

func TestAStoreOnAFullFileSystemKeepsItsRecords(t *testing.T) {
	dir, o, data := smallDisk(t, "32m"), Options{InternalJournal: journalSize}, pattern(1, bs)
	must(t, Create(disk.OS{}, dir))
	s := opened(t, disk.OS{}, dir, o)
	var ids []chunk.ID
	var refused []Preparation
	for file := range uint64(200) {
		ids = append(ids, chunk.ID{File: 1 + file})
		p := preparation(chunk.ID{File: 1 + file, Index: 1})
		p.Epoch, p.Layers, p.Origin = 2, []uint32{1, 3}, string(data[:maxOrigin])
		refused = append(refused, p)
	}
	prepared(t, s, ids...)
	must(t, write(s, ids[0], access, 0, data))
	s.space.reserve = DefaultReserve
	fillDisk(t, dir)
	for _, err := range s.Prepare(refused) {
		wantErr(t, err, storeapi.ErrNoSpace)
	}
	fillDisk(t, dir)
	must(t, s.Close())
	fillDisk(t, dir)
	s = opened(t, disk.OS{}, dir, o)
	wantBytes(t, s, ids[0], storeapi.Access{Epoch: 2, Version: 1, Layer: 3}, 0, data)
	if _, _, used := s.Space(); used < 200*chunk.HeaderSize || !s.Gone(200).Has(2) {
		t.Errorf("%d bytes are used, and the layers%v are gone", used, s.Gone(200))
	}
	must(t, errors.Join(s.Remove(ids), s.Close()))
}
