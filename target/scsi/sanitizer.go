package scsi

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/blockstore/block"
	"pstorage/internal/retry"
)

const (
	// eraseStep and overwriteStep are how many bytes are deallocated or written at a time.
	eraseStep     = 256 << 20
	overwriteStep = 1 << 20
	// overwriteRate is how many bytes are written a second: about what a disk writes, so that other
	// users of the chunk servers notice no more than a disk at work.
	overwriteRate = 128 << 20
	// saveInterval is how often the progress is saved, so it is how much work is repeated at most
	// after the process has ended.
	saveInterval = 10 * time.Second
	// sanitizeRetry is the pause before a request or a save that has failed is tried again.
	sanitizeRetry = time.Second
)

// errHalted means that the LU is closing. The next LU of the volume continues the operation.
var errHalted = errors.New("the logical unit is closing")

// Host owns an LU, and closes it.
type Host interface {
	// BeginBackground keeps the LU open until EndBackground, for work that goes on without a task. It
	// returns false if the LU is about to be closed.
	BeginBackground() bool
	// EndBackground follows BeginBackground. failed: the device is lost.
	EndBackground(failed bool)
}

// noHost is the host of an LU that is not closed before its background work has ended.
type noHost struct{}

func (noHost) BeginBackground() bool { return true }
func (noHost) EndBackground(bool)    {}

// sanitizer is the state of an LU's SANITIZE operation that is not saved. One goroutine at a time
// works on the operation, while the flag sanitizing is set.
type sanitizer struct {
	ctx      context.Context // ends with Halt
	halt     context.CancelFunc
	progress atomic.Uint32 // in 65536ths
	lost     atomic.Bool   // the device has reported lost writes
	working  sync.WaitGroup

	mu     sync.Mutex
	waiter *Task // answered when the operation has ended or, with IMMED, when its beginning is saved
}

func (u *LU) initSanitizer() {
	u.sanitizer.ctx, u.sanitizer.halt = context.WithCancel(u.ctx)
	if s := &u.pr.state.Sanitize; s.Action != 0 {
		u.set(sanitizeFailed, s.Failed)
		u.set(sanitizing, !s.Failed)
		u.sanitizer.tell(s, s.Done, u.inBytes(u.inBlocks(u.dev.Size())))
	}
}

// Resume continues an operation that was under way when the volume was closed. It is called once,
// before the LU is used.
func (u *LU) Resume() {
	if s := u.kept().Sanitize; s.Active() && u.host.BeginBackground() {
		u.sanitizer.working.Add(1)
		go u.sanitize(s, false)
	}
}

// Halt ends the LU's background work soon. The LU is unusable afterwards.
func (u *LU) Halt() { u.sanitizer.halt() }

// begin starts an operation for a task. If the task was aborted meanwhile, it starts nothing.
func (u *LU) begin(t *Task, s Sanitization) bool {
	z := &u.sanitizer
	if !u.host.BeginBackground() {
		return false
	}
	z.mu.Lock()
	aborted := t.abandoned.Load()
	if !aborted {
		z.waiter = t
		z.working.Add(1)
	}
	z.mu.Unlock()
	if aborted {
		u.host.EndBackground(false)
		return false
	}
	go u.sanitize(s, true)
	return true
}

// Abandon says that no initiator waits for a started task any more. The task is then completed
// soon, on another goroutine, while a SANITIZE operation that it has begun goes on. The transport
// may call it at any time before the completion.
func (u *LU) Abandon(t *Task) {
	t.abandoned.Store(true)
	if u.sanitizer.take(t) {
		go t.complete()
	}
}

// take removes the waiting task if it is t, and reports whether it was.
func (z *sanitizer) take(t *Task) bool {
	z.mu.Lock()
	defer z.mu.Unlock()
	if z.waiter != t {
		return false
	}
	z.waiter = nil
	return true
}

// answer completes the waiting task, if there still is one. A sense without a key means GOOD.
func (z *sanitizer) answer(s sense) {
	z.mu.Lock()
	t := z.waiter
	z.waiter = nil
	z.mu.Unlock()
	if t == nil {
		return
	}
	if s.key != keyNoSense {
		t.Status, t.sense = CheckCondition, s
	}
	t.complete()
}

// immediate reports whether the waiting task only asked for the operation to begin (IMMED).
func (z *sanitizer) immediate() bool {
	z.mu.Lock()
	defer z.mu.Unlock()
	return z.waiter != nil && z.waiter.CDB[1]&flagImmediate != 0
}

// sanitize carries out the operation. It saves that the operation has begun before it touches the
// medium, and that the operation has ended before it tells any initiator. It leaves the count of
// working goroutines before it clears the flag sanitizing, after which the next operation can
// begin.
func (u *LU) sanitize(s Sanitization, fresh bool) {
	z := &u.sanitizer
	err := u.sanitizeWithCheckpoints(&s, fresh)
	if DeviceLost(err) {
		z.answer(u.sanitizingSense())
	}
	z.working.Done()
	u.host.EndBackground(DeviceLost(err))
	if err != nil {
		return
	}
	u.set(sanitizeFailed, s.Failed)
	z.progress.Store(0)
	u.set(sanitizing, false)
	if s.Failed {
		z.answer(sense{key: keyMedium, code: ascSanitizeFailed, field: -1})
	} else {
		z.answer(sense{})
	}
}

// sanitizeWithCheckpoints does the work, and saves the state before and after. It returns an error
// if the next LU has to continue the operation.
func (u *LU) sanitizeWithCheckpoints(s *Sanitization, fresh bool) error {
	if fresh {
		if err := u.saveUntilDone(*s); err != nil {
			return err
		}
		u.set(sanitizeFailed, false)
	}
	if u.sanitizer.immediate() {
		u.sanitizer.answer(sense{})
	}
	switch err := u.work(s); {
	case errors.Is(err, errHalted), DeviceLost(err):
		return err
	case err != nil:
		s.Failed = true
	default:
		*s = Sanitization{}
	}
	return u.saveUntilDone(*s)
}

// saveUntilDone saves the state, however many attempts that takes. If it gave up after a failure,
// the next LU could repeat an operation that initiators know to have ended.
func (u *LU) saveUntilDone(s Sanitization) error {
	probe := &block.Request{Op: block.Read, Data: make([]byte, u.blockSize), Length: int64(u.blockSize), Done: make(completion, 1)}
	for u.keep(func(k *ReservationState) { k.Sanitize = s }) != nil {
		if err := u.wait(probe); DeviceLost(err) {
			return err
		}
		if !retry.Wait(u.sanitizer.ctx.Done(), sanitizeRetry) {
			return errHalted
		}
	}
	return nil
}

// tell updates the progress.
func (z *sanitizer) tell(s *Sanitization, at, size int64) {
	all := float64(s.Passes) * float64(max(size, 1))
	z.progress.Store(uint32(min((float64(s.Pass)*float64(size)+float64(at))/all, 1) * (1<<16 - 1)))
}

// Detached reports whether work that the task has begun goes on without it.
func (t *Task) Detached() bool { return t.cmd != nil && t.cmd.op == opSanitize }
