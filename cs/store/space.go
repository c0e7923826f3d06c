package store

import (
	"errors"
	"sync"
	"sync/atomic"

	"pstorage/cs/disk"
	"pstorage/cs/storeapi"
)

const (
	// spaceStep is how many bytes the store hands out before it asks the file system again how much is
	// free.
	spaceStep = 64 << 20
	// If more than 1/amplePart of the disk and ampleBytes are free, the store need not free the space
	// of discarded blocks at once.
	amplePart  = 16
	ampleBytes = 1 << 30
)

// space keeps the reserve of the disk free. It has a budget, since asking the file system at each
// write would cost more than the write.
type space struct {
	fs      disk.FS
	dir     string
	reserve float64
	budget  atomic.Int64 // bytes that may be taken without asking the file system
	used    atomic.Int64 // bytes taken by the chunks
	ample   atomic.Bool  // much space was free at the last look
	mu      sync.Mutex   // held while one goroutine asks the file system
}

// take accounts for n bytes of new data, or returns why they must not be written.
func (p *space) take(n int64) error {
	if p.budget.Add(-n) < 0 {
		if err := p.refill(n); err != nil {
			return err
		}
	}
	p.used.Add(n)
	return nil
}

// borrow is take for a merge of layers, which frees at least as much space when it has ended. It
// may use half of the reserve. Otherwise nobody could free space on a full disk by deleting
// snapshots.
func (p *space) borrow(n int64) error {
	err := p.take(n)
	if !errors.Is(err, storeapi.ErrNoSpace) {
		return err
	}
	total, free, e := p.fs.Space(p.dir)
	if e != nil || int64(free)-int64(float64(total)*p.reserve/2) < n {
		return err
	}
	p.used.Add(n)
	return nil
}

func (p *space) refill(n int64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.budget.Load() >= 0 {
		return nil // another goroutine has refilled it
	}
	total, free, err := p.ask()
	p.ample.Store(err == nil && free > max(total/amplePart, ampleBytes))
	if err == nil && free < n {
		err = storeapi.ErrNoSpace
	}
	if err != nil {
		p.budget.Store(0)
		return diskError(err)
	}
	p.budget.Store(min(free, spaceStep+n) - n)
	return nil
}

// ask returns the size of the file system, and how much of it is free without the reserve.
func (p *space) ask() (total, free int64, err error) {
	t, f, err := p.fs.Space(p.dir)
	if err != nil {
		return 0, 0, err
	}
	total = int64(t)
	return total, max(0, int64(f)-int64(float64(total)*p.reserve)), nil
}

// left returns an error if there is no space for new data at all.
func (p *space) left() error {
	_, free, err := p.ask()
	if err == nil && free == 0 {
		err = storeapi.ErrNoSpace
	}
	return err
}

// full makes the next take ask the file system.
func (p *space) full() {
	p.ample.Store(false)
	p.budget.Store(0)
}

// give counts n bytes as freed.
func (p *space) give(n int64) { p.used.Add(-n) }

// Space implements Engine.
func (s *Store) Space() (total, free, used uint64) {
	t, f, err := s.space.ask()
	if err != nil {
		return 0, 0, 0
	}
	return uint64(t), uint64(f), uint64(max(0, s.space.used.Load()))
}
