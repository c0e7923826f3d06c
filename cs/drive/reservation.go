package drive

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"sync"
	"time"

	"pstorage/internal/retry"
)

const (
	renewInterval = 250 * time.Millisecond
	// staleTimeout is how long a mark must stay unchanged until its writer counts as dead.
	staleTimeout = 5 * time.Second
)

// The two blocks of a reservation, behind the partition table. Part of the format.
const (
	contenderAt = tableArea - 2*block
	holderAt    = tableArea - block
)

// The states of a mark, and what precedes them. Part of the format.
const (
	markPrefix = "pstorage reservation "
	wanted     = "wanted"
	held       = "held"
	free       = "free"
)

var errContended = errors.New("another host is formatting or mounting it, or has just done so")

// mark is the content of a block of a reservation. The zero value stands for any other content.
type mark struct {
	state  string
	nonce  string // differs in each write
	locker string // names the lock that the writer had on its host
}

func (m mark) encode() []byte {
	data := make([]byte, block)
	copy(data, markPrefix+m.state+" "+m.nonce+" "+m.locker)
	return data
}

func decodeMark(data []byte) (m mark) {
	text, found := strings.CutPrefix(string(bytes.TrimRight(data, "\x00")), markPrefix)
	if found {
		m.state, text, _ = strings.Cut(text, " ")
		m.nonce, m.locker, _ = strings.Cut(text, " ")
	}
	return m
}

// markStore reads and writes the marks of a disk, bypassing this host's caches.
type markStore interface {
	read(at int64) (mark, error)
	write(at int64, m mark) error
}

// sighting is the holder's mark as it was before a disk was inspected.
type sighting struct {
	mark
	at time.Time
}

// reservation keeps other hosts from formatting or mounting a disk.
type reservation struct {
	disk       markStore
	locker     string
	stop, done chan struct{}

	mu   sync.Mutex
	last mark
	lost error
}

// reserve fails if any host has reserved the disk since the sighting. So the inspection that has
// followed the sighting is still valid.
func reserve(ctx context.Context, disk markStore, locker string, seen sighting) (*reservation, error) {
	// This process has the lock now, so an earlier holder that had the same lock has exited.
	if abandoned := seen.state == held && seen.locker == locker; seen.state != "" && seen.state != free && !abandoned {
		if err := retry.Sleep(ctx, time.Until(seen.at.Add(staleTimeout))); err != nil {
			return nil, err
		}
	}
	r := &reservation{disk: disk, locker: locker, stop: make(chan struct{}), done: make(chan struct{})}
	r.last = r.newMark(wanted)
	expect := func(at int64, want mark) error {
		got, err := disk.read(at)
		if err == nil && got != want {
			return errContended
		}
		return err
	}
	// After the first step, which spares a write, this is the fast path of Lamport's mutual exclusion
	// algorithm. At most one contender passes, however the steps interleave.
	for _, step := range []func() error{
		func() error { return expect(holderAt, seen.mark) },
		func() error { return disk.write(contenderAt, r.last) },
		func() error { return expect(holderAt, seen.mark) },
		func() error { return disk.write(holderAt, r.last) },
		func() error { return expect(contenderAt, r.last) },
		r.renew,
	} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	go func() {
		defer close(r.done)
		for retry.Wait(r.stop, renewInterval) {
			_ = r.renew() // the holder gets the error from its own next call
		}
	}()
	return r, nil
}

func (r *reservation) newMark(state string) mark { return mark{state, rand.Text(), r.locker} }

// renew fails, from then on, if another host has taken this one for dead. It still writes, so that
// the other host stops too.
func (r *reservation) renew() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	got, err := r.disk.read(holderAt)
	if err == nil && got != r.last && got.state != wanted { // a contender that has lost may write late
		err = errContended
	}
	r.last = r.newMark(held)
	r.lost = cmp.Or(r.lost, err, r.disk.write(holderAt, r.last))
	return r.lost
}

func (r *reservation) release() {
	close(r.stop)
	<-r.done
	state := free
	if r.renew() != nil {
		state = wanted // the other holder may still be at work
	}
	_ = r.disk.write(holderAt, r.newMark(state)) // the next host then waits for staleTimeout
}
