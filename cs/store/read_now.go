package store

import (
	"sync"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/storeapi"
)

// readBatch is the state of one call of ReadNow.
type readBatch struct {
	files disk.Reads
	held  []heldRead // one for each read
}

// heldRead is what an admitted read holds. It is zero for a refused one.
type heldRead struct {
	locked *replica // its lock is held
	chain  []*layer // the layers that the read sees
	files  int      // how many reads from files there are, up to and including those of this read
}

var readBatches = sync.Pool{New: func() any { return new(readBatch) }}

// ReadNow implements Engine. It holds the locks of all the replicas until the files were read. That
// cannot lead to a deadlock, as it never waits for a lock.
func (s *Store) ReadNow(reads []storeapi.Read) {
	b := readBatches.Get().(*readBatch)
	now := &b.files
	for i := range reads {
		b.held = append(b.held, s.admitNow(&reads[i], now))
	}
	askCodes(reads, b.held)
	for i := range reads {
		if h := &b.held[i]; h.locked != nil {
			s.beginNow(&reads[i], h, now)
		}
	}
	now.Do()
	file := 0
	for i, h := range b.held {
		if h.locked == nil {
			continue
		}
		for ; file < h.files; file++ {
			if now.Err(file) != nil && reads[i].Err == nil {
				reads[i].Err, reads[i].Uncached = storeapi.ErrWouldBlock, true
			}
		}
		h.locked.mu.RUnlock()
	}
	now.Reset()
	clear(b.held)
	b.held = b.held[:0]
	readBatches.Put(b)
}

// admitNow admits a read, and finds its replica and the layers that it sees.
func (s *Store) admitNow(rd *storeapi.Read, now *disk.Reads) heldRead {
	r, chain, err := s.beginRead(rd.Chunk, rd.Access, span{rd.Off, rd.Length}, rd.Codes, mode{data: true, now: now})
	if err != nil {
		rd.Err = err
		return heldRead{}
	}
	return heldRead{locked: r, chain: chain}
}

// askCodes loads the first code of each read into the processor's cache. The codes lie far apart in
// memory, and the processor fetches them in parallel if they are requested one right after the
// other.
func askCodes(reads []storeapi.Read, held []heldRead) {
	for i := range reads {
		if chain, block := held[i].chain, reads[i].Off/chunk.BlockSize; len(chain) == 1 && chain[0].table.has(block) {
			chain[0].word(block).Load()
		}
	}
}

// beginNow does all of an admitted read except for reading the files.
func (s *Store) beginNow(rd *storeapi.Read, h *heldRead, now *disk.Reads) {
	rd.Dst, rd.Err = s.readChain(h.locked, h.chain, span{rd.Off, rd.Length}, rd.Codes, rd.Dst, mode{data: true, now: now})
	h.files = now.Len()
}
