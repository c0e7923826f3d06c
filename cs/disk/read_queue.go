package disk

import "sync"

// queueReads is the maximum number of file reads in a ReadQueue.
const queueReads = 255

// QueuedRead is a set of file reads that a ReadQueue completes as a whole. The files must stay open
// and the buffers unused until then.
type QueuedRead struct {
	Reads
	// Failed reports that a read failed or was incomplete. File.ReadAt returns the reason.
	Failed bool
	// Owner is for the caller's use.
	Owner any

	left int // file reads in progress
}

// ReadQueue reads through the page cache without a thread for each read that waits for the disk.
// It needs io_uring and Linux 5.11. Its thread starts with the first read and ends when the queue
// has been idle for a while, so a queue need not be closed.
type ReadQueue struct {
	done func([]*QueuedRead)

	mu          sync.Mutex
	incoming    []*QueuedRead // accepted, and not yet seen by the thread
	reads       int           // file reads that were accepted and have not completed
	running     bool
	asleep      *readThread // the thread, if it must be woken for new reads
	unavailable bool
}

// NewReadQueue returns a queue that passes completed reads to done, in batches and from one
// goroutine at a time. done must not block, and must not keep the slice.
func NewReadQueue(done func([]*QueuedRead)) *ReadQueue { return &ReadQueue{done: done} }

// Start starts reads without waiting, and returns those that it has refused, in the memory of
// batch. It refuses reads if it is full, if the kernel does not support it, and if a file is not
// one of the operating system.
func (q *ReadQueue) Start(batch []*QueuedRead) (refused []*QueuedRead) {
	q.mu.Lock()
	defer q.mu.Unlock()
	refused = batch[:0]
	for _, r := range batch {
		if q.unavailable || q.reads+r.Len() > queueReads || !r.queueable() {
			refused = append(refused, r)
			continue
		}
		r.Failed, r.left = false, r.Len()
		q.reads += r.Len()
		q.incoming = append(q.incoming, r)
	}
	switch {
	case len(q.incoming) == 0:
	case !q.running:
		q.running = true
		go q.run()
	case q.asleep != nil:
		q.asleep.wake()
		q.asleep = nil
	}
	return refused
}

func (r *QueuedRead) queueable() bool {
	for i := range r.all {
		if _, ok := r.all[i].f.(*osFile); !ok || len(r.all[i].p) == 0 {
			return false
		}
	}
	return r.Len() > 0
}

// take exchanges an empty list for the incoming reads. The thread is about to wait, so further
// reads must wake it.
func (q *ReadQueue) take(t *readThread, empty []*QueuedRead) []*QueuedRead {
	q.mu.Lock()
	defer q.mu.Unlock()
	taken := q.incoming
	q.incoming, q.asleep = empty, t
	return taken
}

// woken records that the thread is awake and has reaped n file reads.
func (q *ReadQueue) woken(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.reads -= n
	q.asleep = nil
}

// retire reports whether the queue is empty. If it is, the next read starts a new thread.
func (q *ReadQueue) retire() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.running = q.reads > 0
	return !q.running
}

// giveUp fails the accepted reads, and makes the queue refuse all further ones.
func (q *ReadQueue) giveUp() {
	q.mu.Lock()
	failed := q.incoming
	q.incoming, q.unavailable = nil, true
	q.mu.Unlock()
	for _, r := range failed {
		r.Failed = true
	}
	q.done(failed)
}
