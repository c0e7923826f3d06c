package store

import (
	"bytes"
	"errors"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
)

// batchOf cuts data into parts of so many blocks.
func batchOf(id chunk.ID, off uint32, data []byte, blocks func(left int) int) (batch []storeapi.Part, all []byte) {
	for rest := data; len(rest) > 0; {
		n := blocks(len(rest)/bs) * bs
		batch = append(batch, storeapi.Part{Off: off, Data: rest[:n], Sums: sumsOf(id, off, rest[:n])})
		off, rest = off+uint32(n), rest[n:]
	}
	return batch, data
}

func oneBlock(int) int { return 1 }

func writeAsBatch(s *Store, id chunk.ID, a storeapi.Access, off uint32, data []byte) (err error) {
	batch, _ := batchOf(id, off, data, oneBlock)
	s.WriteBatch(id, a, batch)
	for i := range batch {
		err = errors.Join(err, batch[i].Err)
	}
	return err
}

func TestABatchIsOneWrite(t *testing.T) { bothWays(t, testABatchIsOneWrite) }

func testABatchIsOneWrite(t *testing.T) {
	s, m := memStore(t, idA)
	must(t, write(s, idA, access, 0, pattern(1, 2*bs))) // the replica is open
	var data []int64
	m.Fails(func(st disktest.Step) error {
		if st.Op == disktest.OpWrite && st.Name == s.layerName(idA, 1) && st.Off >= dataAt(0) {
			data = append(data, st.Off, st.Length)
		}
		return nil
	})
	batch, want := batchOf(idA, bs, pattern(2, 5*bs), func(left int) int { return min(left, 2) })
	s.WriteBatch(idA, access, batch)
	m.Fails(nil)
	for i := range batch {
		must(t, batch[i].Err)
	}
	if len(data) != 2 || data[0] != dataAt(1) || data[1] != 5*bs {
		t.Errorf("data were written at, and so many: %v", data)
	}
	wantBytes(t, s, idA, access, bs, want)
}

// TestInABatchEachWriteHasItsOwnOutcome if some of them fail.
func TestInABatchEachWriteHasItsOwnOutcome(t *testing.T) {
	bothWays(t, testInABatchEachWriteHasItsOwnOutcome)
}

func testInABatchEachWriteHasItsOwnOutcome(t *testing.T) {
	stale := access
	stale.Version++
	for name, c := range map[string]struct {
		access storeapi.Access
		off    uint32
		change func(batch []storeapi.Part)
		want   [3]error
	}{
		"another version":    {stale, 0, nil, [3]error{storeapi.ErrStaleVersion{Have: 1}, storeapi.ErrStaleVersion{Have: 1}, storeapi.ErrStaleVersion{Have: 1}}},
		"a sum is wrong":     {access, 0, func(batch []storeapi.Part) { batch[1].Sums[0]++ }, [3]error{nil, storeapi.ErrBadSum, nil}},
		"over the end":       {access, (testBlocks - 2) * bs, nil, [3]error{nil, nil, storeapi.ErrInvalid}},
		"they do not follow": {access, 0, func(batch []storeapi.Part) { batch[0], batch[2] = batch[2], batch[0] }, [3]error{}},
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := memStore(t, idA)
			batch, data := batchOf(idA, c.off, pattern(3, 3*bs), oneBlock)
			if c.change != nil {
				c.change(batch)
			}
			s.WriteBatch(idA, c.access, batch)
			for i, want := range c.want {
				if !errors.Is(batch[i].Err, want) {
					t.Errorf("write %d: %v, want %v", i, batch[i].Err, want)
				}
				if at := c.off + uint32(i)*bs; at < testBlocks*bs {
					if want != nil {
						clear(data[i*bs:][:bs])
					}
					wantBytes(t, s, idA, access, at, data[i*bs:][:bs])
				}
			}
		})
	}
}

// TestABatchThatTheDiskTakesInPartIsWrittenOneByOne before any read sees it.
func TestABatchThatTheDiskTakesInPartIsWrittenOneByOne(t *testing.T) {
	s, m := memStore(t, idA)
	old := pattern(1, 4*bs)
	must(t, write(s, idA, access, 0, old))
	limited(t, m, s, 2)
	batch, data := batchOf(idA, 2*bs, pattern(2, 6*bs), oneBlock) // the first two are there already
	s.WriteBatch(idA, access, batch)
	want := bytes.Clone(data)
	for i := range batch {
		if batch[i].Err == nil {
			continue
		}
		wantErr(t, batch[i].Err, storeapi.ErrNoSpace)
		clear(want[i*bs:][:bs])
		if i < 4 {
			t.Errorf("write %d had room: %v", i, batch[i].Err)
		}
	}
	if batch[5].Err == nil {
		t.Error("nothing was refused")
	}
	wantBytes(t, s, idA, access, 2*bs, want)
	must(t, s.Close())
	_, err := Check(m, "cs", func(p Problem) { t.Errorf("%s", p) })
	must(t, err)
}

// TestABatchThatTheDiskTakesInPartHarmsNoBlockThatHadData if there is no space to repeat its writes
// one by one.
func TestABatchThatTheDiskTakesInPartHarmsNoBlockThatHadData(t *testing.T) {
	bothWays(t, testABatchThatTheDiskTakesInPartHarmsNoBlockThatHadData)
}

func testABatchThatTheDiskTakesInPartHarmsNoBlockThatHadData(t *testing.T) {
	s, m := memStore(t, idA)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	limited(t, m, s, 1)
	batch, data := batchOf(idA, 0, pattern(2, 4*bs), func(int) int { return 2 })
	s.space.budget.Store(3 * bs) // enough for the batch, once
	s.WriteBatch(idA, access, batch)
	must(t, batch[0].Err)
	wantErr(t, batch[1].Err, storeapi.ErrNoSpace)
	wantBytes(t, s, idA, access, 0, append(data[:2*bs:2*bs], make([]byte, 2*bs)...))
	must(t, s.Close())
	_, err := Check(m, "cs", func(p Problem) { t.Errorf("%s", p) })
	must(t, err)
}

// TestABatchWhoseSumsFindNoRoomIsRefused, although the disk has taken some of its data. The store
// frees their space, and then stores as many of the writes as fit one by one.
func TestABatchWhoseSumsFindNoRoomIsRefused(t *testing.T) {
	bothWays(t, testABatchWhoseSumsFindNoRoomIsRefused)
}

func testABatchWhoseSumsFindNoRoomIsRefused(t *testing.T) {
	for room, stored := range map[int64]int{1: 0, 2: 1, 4: 3} {
		m := disktest.NewMem(1)
		created(t, m, "cs")
		s := opened(t, m, "cs", Options{Reserve: -1})
		defer s.Close()
		prepared(t, s, idA)
		wantBytes(t, s, idA, access, 0, make([]byte, 4*bs)) // the replica is open; its table takes no space yet
		limited(t, m, s, room)
		batch, data := batchOf(idA, 0, pattern(2, 4*bs), oneBlock)
		s.WriteBatch(idA, access, batch)
		for i := range batch {
			if i < stored {
				must(t, batch[i].Err)
			} else {
				wantErr(t, batch[i].Err, storeapi.ErrNoSpace)
			}
		}
		wantBytes(t, s, idA, access, 0, append(data[:stored*bs:stored*bs], make([]byte, (4-stored)*bs)...))
	}
}
