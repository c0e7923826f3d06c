package scsi

// Shared is implemented by a device that other front ends can serve at the same time, each with an
// LU of its own.
type Shared interface {
	// UsedElsewhere reports whether one does so now. It must not block.
	UsedElsewhere() bool
	// Observe has the LU's Share and Refresh called until stop is.
	Observe(*LU) (stop func())
}

// loadReservations observes a shared device first, so that the LU misses no change.
func (u *LU) loadReservations(store Reservations) (unobserve func()) {
	u.pr.saving.Lock()
	defer u.pr.saving.Unlock()
	unobserve = func() {}
	if shared, ok := u.dev.(Shared); ok {
		unobserve = shared.Observe(u)
	}
	u.pr.load(store, u.id)
	u.set(reserved, u.pr.active())
	return unobserve
}

// Share prepares for another front end, which loads the saved reservations afterwards.
// Options.MayReserve must already refuse new ones.
func (u *LU) Share() {
	u.pr.saving.Lock()
	defer u.pr.saving.Unlock()
	u.endUnenforceable()
}

// Refresh loads the state that another front end may have saved. fenced reports a reservation
// against which the commands under way were not checked.
func (u *LU) Refresh() (fenced bool, err error) {
	u.pr.saving.Lock()
	defer u.pr.saving.Unlock()
	if !u.pr.store.Durable() {
		return false, nil
	}
	now, err := u.pr.store.Load(u.pr.volume)
	if err != nil {
		return false, err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	was := u.pr.state
	u.pr.state = now
	u.set(reserved, u.holder != nil || u.pr.active())
	return now.Type != 0 && (now.Type != was.Type || now.holder() != was.holder() || now.Generation != was.Generation), nil
}

func (u *LU) refusesReservations() bool { return u.mayReserve != nil && !u.mayReserve() }

// endUnenforceable ends a RESERVE(6) reservation once other hosts serve the volume, because
// they cannot know of it. A reset is how its holder expects to lose it.
func (u *LU) endUnenforceable() {
	u.mu.Lock()
	held := u.holder != nil
	u.mu.Unlock()
	if held && u.refusesReservations() {
		u.Reset()
	}
}
