package store

import (
	"sync"

	"pstorage/cs/disk"
	"pstorage/cs/storeapi"
)

var _ storeapi.QueueReader = (*Store)(nil)

// readQueue implements storeapi.ReadQueue. Like Read, a queued read holds its replica's mu shared
// until it has completed, which keeps the files open. Neither starting nor completing a read waits
// for a lock, so a goroutine that waits for mu exclusively cannot block the queue or its caller.
type readQueue struct {
	s        *Store
	files    *disk.ReadQueue
	done     func([]*storeapi.QueuedRead)
	finished []*storeapi.QueuedRead // used only by complete
}

// queuedRead is a read in the queue.
type queuedRead struct {
	files  disk.QueuedRead
	read   *storeapi.QueuedRead
	locked *replica
}

var (
	queuedReads = sync.Pool{New: func() any { return new(queuedRead) }}
	queuedLists = sync.Pool{New: func() any { return new([]*disk.QueuedRead) }}
)

// NewReadQueue implements storeapi.QueueReader.
func (s *Store) NewReadQueue(done func([]*storeapi.QueuedRead)) storeapi.ReadQueue {
	q := &readQueue{s: s, done: done}
	q.files = disk.NewReadQueue(q.complete)
	return q
}

// Start implements storeapi.ReadQueue.
func (q *readQueue) Start(reads []*storeapi.QueuedRead) (refused []*storeapi.QueuedRead) {
	list := queuedLists.Get().(*[]*disk.QueuedRead)
	refused = reads[:0]
	for _, read := range reads {
		if qr := q.begin(read); qr != nil {
			*list = append(*list, &qr.files)
		} else {
			refused = append(refused, read)
		}
	}
	for _, files := range q.files.Start(*list) {
		refused = append(refused, files.Owner.(*queuedRead).end())
	}
	clear(*list)
	*list = (*list)[:0]
	queuedLists.Put(list)
	return refused
}

// begin does all of a read except for reading the files. It returns nil if that fails or would
// wait.
func (q *readQueue) begin(read *storeapi.QueuedRead) *queuedRead {
	qr := queuedReads.Get().(*queuedRead)
	p, m := span{read.Off, read.Length}, mode{data: true, now: &qr.files.Reads}
	r, chain, err := q.s.beginRead(read.Chunk, read.Access, p, read.Codes, m)
	if err != nil {
		queuedReads.Put(qr)
		return nil
	}
	qr.files.Owner, qr.read, qr.locked = qr, read, r
	if read.Dst, read.Err = q.s.readChain(r, chain, p, read.Codes, read.Dst, m); read.Err != nil {
		qr.end()
		return nil
	}
	return qr
}

// end releases the replica and returns the caller's read.
func (qr *queuedRead) end() *storeapi.QueuedRead {
	read := qr.read
	qr.locked.mu.RUnlock()
	qr.files.Reset()
	qr.read, qr.locked = nil, nil
	queuedReads.Put(qr)
	return read
}

func (q *readQueue) complete(batch []*disk.QueuedRead) {
	for _, files := range batch {
		qr := files.Owner.(*queuedRead)
		if files.Failed {
			qr.read.Err = storeapi.ErrWouldBlock
		}
		q.finished = append(q.finished, qr.end())
	}
	q.done(q.finished)
	clear(q.finished)
	q.finished = q.finished[:0]
}
