package scsi

import "time"

// releaseInterval is how often a shared LU checks whether its reservation was released elsewhere.
const releaseInterval = time.Second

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
	u.followRelease()
	return unobserve
}

// Share prepares for another front end, which loads the saved reservations afterwards.
// Options.MayReserve must already refuse new ones.
func (u *LU) Share() {
	u.pr.saving.Lock()
	defer u.pr.saving.Unlock()
	u.endUnenforceable()
	u.followRelease()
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
	was := u.pr.state
	u.adoptReservations(now)
	u.followRelease()
	return now.Fences(&was), nil
}

// adoptReservations makes a loaded state valid. The caller holds pr.saving.
func (u *LU) adoptReservations(s ReservationState) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.pr.state = s
	u.set(reserved, u.holder != nil || u.pr.active())
}

// followRelease polls the saved state while a reserved LU is shared. The holder may release the
// reservation at another front end, which notifies no one. The caller holds pr.saving.
func (u *LU) followRelease() {
	shared, ok := u.dev.(Shared)
	if !ok || u.pr.following || u.pr.state.Type == 0 || !u.pr.store.Durable() {
		return
	}
	u.pr.following = true
	go func() {
		for {
			select {
			case <-u.ctx.Done():
				return
			case <-time.After(releaseInterval):
			}
			if !u.pollRelease(shared) {
				return
			}
		}
	}()
}

// pollRelease adopts a release, and reports whether one can still happen elsewhere.
func (u *LU) pollRelease(shared Shared) bool {
	u.pr.saving.Lock()
	defer u.pr.saving.Unlock()
	elsewhere := shared.UsedElsewhere() // before the load, so that the last change of another user is seen
	now, err := u.pr.store.Load(u.pr.volume)
	if err == nil && now.Type == 0 && u.pr.state.Type != 0 {
		u.adoptReservations(now)
	}
	u.pr.following = u.pr.state.Type != 0 && (elsewhere || err != nil)
	return u.pr.following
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
