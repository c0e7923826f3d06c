package scsi

import (
	"errors"
	"time"

	"pstorage/blockstore/block"
	"pstorage/internal/retry"
)

// completion gets the completion of one request at a time.
type completion chan struct{}

// Complete implements block.Completer.
func (a completion) Complete([]*block.Request) { a <- struct{}{} }

// sanitizeRun is the work of one LU on an operation, with its position.
type sanitizeRun struct {
	u       *LU
	s       *Sanitization
	done    completion
	at      int64     // bytes of the pass that are done, not all of them durable
	next    time.Time // when the next piece may be written
	savedAt time.Time // when s was saved last
	data    []byte    // of a piece in this pass; nil: erase
}

// work does the remaining passes. First it waits for the commands that were at the device before,
// which could otherwise write to blocks that are already sanitized.
func (u *LU) work(s *Sanitization) error {
	u.writeCount.drain()
	w := &sanitizeRun{u: u, s: s, done: make(completion, 1), next: time.Now(), savedAt: time.Now()}
	for s.Pass < s.Passes {
		w.fill()
		if err := w.pass(); err != nil {
			return err
		}
		s.Pass, s.Done = s.Pass+1, 0
	}
	return nil
}

// pass goes over the medium from the last saved position. It repeats what the device may have lost.
func (w *sanitizeRun) pass() error {
	w.at = w.s.Done
	for {
		size := w.u.inBytes(w.u.capacity())
		w.u.sanitizer.tell(w.s, w.at, size)
		var err error
		switch {
		case w.u.sanitizer.ctx.Err() != nil:
			return errHalted
		case w.at >= size:
			if err = w.flush(); err == nil && w.s.Done >= size {
				return nil
			}
		case time.Since(w.savedAt) >= saveInterval:
			err = w.checkpoint()
		default:
			err = w.piece(size)
		}
		switch {
		case errors.Is(err, block.ErrUnavailable):
			retry.Wait(w.u.sanitizer.ctx.Done(), sanitizeRetry)
		case err != nil:
			return err
		}
	}
}

// piece does the next piece, at overwriteRate.
func (w *sanitizeRun) piece(size int64) error {
	r := &block.Request{Op: block.Discard, Offset: w.at, Length: min(eraseStep, size-w.at), Done: w.done}
	if w.data != nil {
		r.Op, r.Length = block.Write, min(overwriteStep, size-w.at)
		r.Data = w.data[:r.Length]
	}
	if err := w.u.wait(r); err != nil {
		return err
	}
	w.at += r.Length
	if r.Op == block.Discard {
		return nil
	}
	now := time.Now()
	if w.next = w.next.Add(time.Duration(r.Length * int64(time.Second) / overwriteRate)); w.next.Before(now) {
		w.next = now
	}
	retry.Wait(w.u.sanitizer.ctx.Done(), w.next.Sub(now))
	return nil
}

// flush makes the work durable. If the device has lost some of it, the pass repeats the work since
// the last flush.
func (w *sanitizeRun) flush() error {
	err := w.u.wait(&block.Request{Op: block.Flush, Done: w.done})
	switch lost := w.u.sanitizer.lost.Swap(false); {
	case lost, errors.Is(err, block.ErrLostWrites):
		w.at = w.s.Done
		return nil
	case err == nil:
		w.s.Done = w.at
	}
	return err
}

// checkpoint makes the work durable and saves the progress. If saving fails, only more work is
// repeated after a restart.
func (w *sanitizeRun) checkpoint() error {
	err := w.flush()
	if err == nil {
		_ = w.u.keep(func(k *ReservationState) { k.Sanitize = *w.s })
		w.savedAt = time.Now()
	}
	return err
}

// wait submits a request and waits for its completion.
func (u *LU) wait(r *block.Request) error {
	r.Err = nil
	u.dev.Submit([]*block.Request{r})
	<-r.Done.(completion)
	return r.Err
}

// fill prepares the data of a pass: the pattern, repeated from the start of every block. With
// Invert it is inverted in every other pass, such that the last pass writes it as it is.
func (w *sanitizeRun) fill() {
	if w.s.Action != saOverwrite {
		return
	}
	var flip byte
	if w.s.Invert && (w.s.Passes-w.s.Pass)%2 == 0 {
		flip = 0xff
	}
	if w.data == nil {
		w.data = make([]byte, overwriteStep)
	}
	first := w.data[:w.u.blockSize]
	for i := range first {
		first[i] = w.s.Pattern[i%len(w.s.Pattern)] ^ flip
	}
	for n := len(first); n < len(w.data); n *= 2 {
		copy(w.data[n:], w.data[:n])
	}
}
