package store

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
)

// readQueued reads through a queue. A read that the queue refuses fails with ErrWouldBlock.
func readQueued(s *Store, a storeapi.Access, length uint32) *storeapi.Read {
	done := make(chan struct{})
	read := &storeapi.QueuedRead{Chunk: idA, Access: a, Length: length, Codes: make([]uint32, length/bs)}
	q := s.NewReadQueue(func([]*storeapi.QueuedRead) { close(done) })
	if len(q.Start([]*storeapi.QueuedRead{read})) > 0 {
		read.Err = storeapi.ErrWouldBlock
	} else {
		<-done
	}
	return &read.Read
}

func TestAQueuedReadReturnsTheDataOrLeavesItToRead(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "store")
	created(t, disk.OS{}, dir)
	s := opened(t, disk.OS{}, dir, Options{})
	prepared(t, s, idA)
	data := pattern(1, 3*bs)
	must(t, write(s, idA, access, 0, data[:bs]))
	must(t, write(s, idA, access, 2*bs, data[bs:]))
	wantBytes(t, s, idA, access, 0, data[:bs])

	switch read := readQueued(s, access, 4*bs); {
	case read.Err == storeapi.ErrWouldBlock:
		t.Log("io_uring is unavailable") // package disk tests that a queue uses it if it can
	case read.Err != nil || !bytes.Equal(read.Dst, data) || read.Codes[1] != chunk.Absent:
		t.Errorf("%v, codes %v, or other data", read.Err, read.Codes)
	}

	stale := access
	stale.Version++
	wantErr(t, readQueued(s, stale, bs).Err, storeapi.ErrWouldBlock)

	r := s.lookup(idA)
	r.mu.Lock()
	wantErr(t, readQueued(s, access, bs).Err, storeapi.ErrWouldBlock)
	r.mu.Unlock()

	must(t, os.Truncate(s.layerName(idA, 1), r.layer(1).offset(1)))
	wantErr(t, readQueued(s, access, 4*bs).Err, storeapi.ErrWouldBlock)
	_, err := readAll(s, idA, access, 0, 4*bs)
	wantErr(t, err, storeapi.ErrIO)
	must(t, s.Close()) // waits for the replica's lock
}

func TestOnlyAReadThatReachesItsFileCountsAsUncached(t *testing.T) {
	s, m := memStore(t, idA)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	m.Fails(func(step disktest.Step) error {
		if step.Op == disktest.OpRead {
			return disk.ErrWouldBlock
		}
		return nil
	})
	defer m.Fails(nil)
	uncached := func() bool {
		reads := []storeapi.Read{{Chunk: idA, Access: access, Length: bs, Codes: make([]uint32, 1)}}
		s.ReadNow(reads)
		wantErr(t, reads[0].Err, storeapi.ErrWouldBlock)
		return reads[0].Uncached
	}
	if !uncached() {
		t.Error("a miss of the page cache is not reported")
	}
	r := s.lookup(idA)
	r.mu.Lock()
	defer r.mu.Unlock()
	if uncached() {
		t.Error("a read that waits for a lock counts as started")
	}
}
