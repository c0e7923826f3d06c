package store

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/storeapi"
)

// readQueued reads through a queue. A read that the queue refuses fails with ErrWouldBlock.
func readQueued(s *Store, a storeapi.Access, length uint32) *storeapi.Read {
	done := make(chan struct{})
	read := &storeapi.QueuedRead{Read: storeapi.Read{Chunk: idA, Access: a, Length: length, Codes: make([]uint32, length/bs)}}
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
