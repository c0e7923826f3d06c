package vhost

import (
	"errors"
	"math"
	"slices"
	"time"

	"pstorage/blockstore/block"
	"pstorage/cs/wire/handoff"
	"pstorage/internal/retry"
)

// usedEntry is an answer that is not in the used ring yet.
type usedEntry struct {
	ticket
	written uint32
}

// ReaderTeam implements block.ConnectionReader.
func (w *worker) ReaderTeam() *handoff.Team { return &w.team }

// Abandons implements block.Abandoner.
func (w *worker) Abandons(*block.Request) bool {
	s := w.queue.session
	return s.ended.Load() || s.volume.doubted.Load() && s.peerClosed()
}

// Hurries implements block.Hurrier. I/O limits must not delay a shutdown or the end of a migration.
// They do apply when a guest resets its device, or it could escape them that way.
func (w *worker) Hurries(*block.Request) bool {
	s := w.queue.session
	return s.ended.Load() || s.closing.Load() || w.halting.Load() && s.has(featureLogAll)
}

// Complete implements block.Completer. It answers the requests, except those that continue.
func (w *worker) Complete(batch []*block.Request) {
	q, s := w.queue, w.queue.session
	if slices.ContainsFunc(batch, mayContinue) {
		batch = slices.DeleteFunc(slices.Clone(batch), s.resubmit)
	}
	delivered := s.access(func() { q.answer(batch) })
	now := time.Now()
	var cost int64
	for _, b := range batch {
		r := b.Owner.(*request)
		if delivered {
			s.socket.metrics.count(r, now)
			if r.Err != nil {
				s.socket.reportFailure(r)
			}
		} else if errors.Is(r.Err, block.ErrLostWrites) {
			s.volume.unheard() // the next connection repeats the flush, which must fail again
		}
		cost += r.cost
		r.free()
	}
	s.release(cost)
	q.mu.Lock()
	q.inflight -= len(batch)
	idle := q.inflight == 0
	q.mu.Unlock()
	if idle && s.draining.Load() {
		retry.Wake(s.drained)
	}
}

func mayContinue(b *block.Request) bool { return b.Err != nil || b.Owner.(*request).before > 0 }

// resubmit keeps a request that has to be repeated or has another part, and reports whether it has.
func (s *session) resubmit(b *block.Request) bool {
	r := b.Owner.(*request)
	if r.Err != nil {
		return s.volume.postpone(b)
	}
	if r.before == 0 || !s.access(func() { r.Err = r.advance(&s.memory, &s.dirty) }) || r.Err != nil {
		return false
	}
	go s.volume.submit([]*block.Request{b}) // a completer must not block
	return true
}

// answer passes the results of requests to the guest. The caller is within session.access.
func (q *queue) answer(batch []*block.Request) {
	s := q.session
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, b := range batch {
		r := b.Owner.(*request)
		if r.serial {
			r.Data = s.volume.serial()[:min(serialSize, r.writable.bytes)]
		}
		q.answered = append(q.answered, usedEntry{r.ticket, r.answer(&s.memory, &s.dirty)})
		q.submitted[r.head] = 0
	}
	if n := q.publishable(); n > 0 && q.ring.mapped() {
		q.publish(q.answered[:n])
		q.answered = slices.Delete(q.answered, 0, n)
	}
}

// publishable returns how many of the answers the guest may see. During a migration, it sees them
// in the order of the requests. If this process ends then, the destination has no inflight region,
// and continues with the available entry at the used index.
func (q *queue) publishable() int {
	if !q.session.dirty.enabled {
		return len(q.answered)
	}
	oldest := ticket{sequence: math.MaxUint64}
	for _, sequence := range q.submitted {
		if sequence != 0 {
			oldest.sequence = min(oldest.sequence, sequence)
		}
	}
	slices.SortFunc(q.answered, func(a, b usedEntry) int { return a.compare(b.ticket) })
	n, _ := slices.BinarySearchFunc(q.answered, oldest, usedEntry.compare)
	return n
}

// publish adds entries to the used ring. record.unanswered depends on the order of the steps.
func (q *queue) publish(entries []usedEntry) {
	from := q.nextUsed
	for _, e := range entries {
		q.ring.putUsed(q.nextUsed, e.head, e.written)
		q.nextUsed++
	}
	q.ring.setUsedIndex(q.nextUsed)
	for _, e := range entries {
		q.record.setSequence(e.head, 0)
	}
	q.record.setUsedIndex(q.nextUsed)
	if q.ring.wantsInterrupt(from, q.nextUsed, q.session.has(featureEventIndex)) {
		signal(q.call)
	}
}
