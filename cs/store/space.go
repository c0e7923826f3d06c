package store

import (
	"sync"
	"sync/atomic"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/storeapi"
)

const (
	// spaceStep is how many bytes the store hands out before it asks the file system again how much is
	// free.
	spaceStep = 64 << 20
	// It hands out at most 1/budgetPart of the free space, because other stores may share the disk.
	budgetPart = 8
	// maxCredit is how much freed space may be borrowed again in full. It covers the table of the
	// largest chunk, so that a discard can pay for itself on a disk without any free space.
	maxCredit = chunk.MaxBlocks * chunk.CodeSize
	// If more than 1/amplePart of the disk and ampleBytes are free, the store need not free the space
	// of discarded blocks at once.
	amplePart  = 16
	ampleBytes = 1 << 30
)

// purpose says what new space is for, which decides how much of the reserve it may use.
type purpose uint8

const (
	forData    purpose = iota // none of the reserve
	forDiscard                // a quarter: empty layers and replicas, table pages, and partial blocks
	forUpkeep                 // half, so that discards cannot prevent merges and repairs
)

// space keeps the reserve of the disk free. It has a budget, since asking the file system at each
// write would cost more than the write.
type space struct {
	fs      disk.FS
	dir     string
	reserve float64
	budget  atomic.Int64 // bytes that may be taken without asking the file system
	used    atomic.Int64 // bytes taken by the chunks
	debt    atomic.Int64 // bytes borrowed from the reserve, less those freed; changes under mu
	ample   atomic.Bool  // much space was free at the last look
	mu      sync.Mutex   // held while one goroutine asks the file system
	held    heldSpace    // guarded by mu
}

// take accounts for n bytes of chunk files, or returns why they must not be written.
func (p *space) take(n int64, why purpose) error {
	err := p.claim(n, why)
	if err == nil {
		p.used.Add(n)
	}
	return err
}

// claim is take for bytes that do not count as used.
func (p *space) claim(n int64, why purpose) error {
	if p.budget.Add(-n) >= 0 {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.budget.Add(-n) >= 0 {
		return nil // another goroutine has refilled it
	}
	p.budget.Store(0)
	total, free, err := p.fs.Space(p.dir)
	usable := p.usable(total, free)
	p.ample.Store(err == nil && usable > max(int64(total)/amplePart, ampleBytes))
	switch {
	case err != nil:
		return diskError(err)
	case usable < n || usable == 0:
		return p.borrow(n, int64(free), why)
	}
	p.debt.Store(0)
	usable -= p.held.refill(p.reserved(total), usable-n)
	p.budget.Store(min((usable-n)/budgetPart, spaceStep))
	return nil
}

// borrow lends n bytes of the reserve. The limit is a share of what remains of the reserve, and not
// of its nominal size, because other programs may have taken most of it. p.mu is held.
func (p *space) borrow(n, free int64, why purpose) error {
	debt := p.debt.Load()
	limit := (p.held.remaining(free) + debt) / 4
	if why == forUpkeep {
		limit *= 2
	}
	if n > 0 && (why == forData || debt+n > limit) {
		return storeapi.ErrNoSpace
	}
	if n > 0 {
		p.held.lend(n, free)
	}
	p.debt.Add(n)
	return nil
}

// hold fills the held part of the reserve, if there is space for that.
func (p *space) hold() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.held.want == 0 {
		return
	}
	if total, usable, err := p.ask(); err == nil {
		p.held.refill(p.reserved(uint64(total)), usable)
	}
}

// reserved returns the nominal size of the reserve.
func (p *space) reserved(total uint64) int64 { return int64(float64(total) * p.reserve) }

// usable returns how much of the free space lies outside the reserve.
func (p *space) usable(total, free uint64) int64 {
	return max(0, int64(free)-p.reserved(total))
}

// ask returns the size of the file system, and how much of it is free without the reserve.
func (p *space) ask() (total, free int64, err error) {
	t, f, err := p.fs.Space(p.dir)
	if err != nil {
		return 0, 0, err
	}
	return int64(t), p.usable(t, f), nil
}

// left returns an error if there is no space for new data at all.
func (p *space) left() error {
	_, free, err := p.ask()
	if err == nil && free == 0 {
		err = storeapi.ErrNoSpace
	}
	return err
}

// full notes that the disk has refused a write, so that the next take asks the file system.
func (p *space) full() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.held.released = 0 // another program has taken it
	p.ample.Store(false)
	p.budget.Store(0)
}

// give counts n bytes as freed.
func (p *space) give(n int64) {
	p.used.Add(-n)
	if p.debt.Load() > -maxCredit {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.debt.Store(max(-maxCredit, p.debt.Load()-n))
	}
}

// Space implements Engine.
func (s *Store) Space() (total, free, used uint64) {
	t, f, err := s.space.ask()
	if err != nil {
		return 0, 0, 0
	}
	if s.space.budget.Load() > f/budgetPart { // other programs have taken space meanwhile
		s.space.budget.Store(0)
	}
	if s.space.fs.OutOfInodes(s.space.dir) { // existing replicas can still grow, but no new one fits
		f = 0
	}
	return uint64(t), uint64(f), uint64(max(0, s.space.used.Load()))
}
