package scsi

import (
	"encoding/binary"
	"slices"
	"sync/atomic"

	"pstorage/blockstore/block"
	"pstorage/internal/chanmutex"
	"pstorage/target/internal/reservation"
)

// The saved state of a logical unit, and its store.
type (
	ReservationState = reservation.State
	Registration     = reservation.Registration
	Sanitization     = reservation.Sanitization
	Reservations     = reservation.Store
)

// reservations is the reservation table of an LU, guarded by LU.mu. PERSISTENT RESERVE OUT commands
// are executed by one goroutine of the LU.
type reservations struct {
	saving chanmutex.Mutex // held to compute the next state, save it and make it valid; taken before LU.mu
	store  Reservations
	volume [16]byte
	state  ReservationState
	broken error // why the store could not be read: no initiator may write

	following bool // followRelease polls; guarded by saving

	recent []*reservationChange // includes all changes that are not complete
}

// victims returns the preempted registrations whose commands are still being aborted.
func (p *reservations) victims() (all []Registration) {
	for _, c := range p.recent {
		if !c.isComplete() {
			all = append(all, c.abort...)
		}
	}
	return all
}

func (p *reservations) load(store Reservations, volume [16]byte) {
	if store == nil {
		store = noReservationStore{}
	}
	p.store, p.volume = store, volume
	s, err := store.Load(volume)
	p.state, p.broken = s, err
}

// noReservationStore saves nothing: reservations are lost with the LU.
type noReservationStore struct{}

func (noReservationStore) Load([16]byte) (ReservationState, error) { return ReservationState{}, nil }
func (noReservationStore) Save([16]byte, ReservationState) error   { return nil }
func (noReservationStore) Durable() bool                           { return false }

// active reports whether a command may conflict.
func (p *reservations) active() bool { return p.state.Type != 0 || p.broken != nil }

// conflicts reports whether the persistent reservation forbids a command.
func (p *reservations) conflicts(id reservation.ID, cmd *command) bool {
	return p.broken != nil || p.state.Conflicts(id, cmd.traits&reserveRead != 0)
}

// Service actions of PERSISTENT RESERVE OUT.
const (
	prRegister = iota
	prReserve
	prRelease
	prClear
	prPreempt
	prPreemptAbort
	prRegisterIgnore
	prRegisterMove
)

const (
	// reserveList is the size of the parameter list without TransportIDs.
	reserveList = 24
	// maxReserveList limits its size with TransportIDs.
	maxReserveList = 8 << 10
)

func prepareReserveOut(t *Task) {
	n := t.u32(5)
	named := t.cmd.action == prRegister || t.cmd.action == prRegisterMove
	if n < reserveList || n > maxReserveList || n != reserveList && !named {
		t.fail(keyIllegal, ascParameterListLength)
		return
	}
	t.wantOut(int(n))
}

// reservationChange is one PERSISTENT RESERVE OUT under way.
type reservationChange struct {
	*reservation.Change
	t        *Task
	key      uint64         // reservation key of the nexus that sent the command
	action   uint64         // service action reservation key
	abort    []Registration // whose commands are to be aborted
	aborts   []*Nexus       // those of them that are logged in
	complete atomic.Bool    // those commands have ended
}

func (c *reservationChange) isComplete() bool { return c.complete.Load() }

// ends reports whether the commands of a nexus are to be aborted.
func (c *reservationChange) ends(n *Nexus) bool {
	return n != c.t.nexus && slices.ContainsFunc(c.abort, func(r Registration) bool { return r.ID() == n.port.id() })
}

// reserveOut executes the command and completes it.
func (u *LU) reserveOut(t *Task) {
	if u.dead() { // another target may have changed the reservations since
		t.Req.Err = block.ErrLostLease
		t.complete()
		return
	}
	c := u.changeReservations(t)
	if c == nil {
		if t.Status == ReservationConflict && u.mayRepeatAbort(t) {
			t.Status = Busy
		}
		t.complete()
		return
	}
	left := newCountdown(1+len(c.aborts), func() {
		c.complete.Store(true)
		t.complete()
	})
	for _, n := range c.aborts {
		n.abort(left.done)
	}
	u.stopCopies(c.ends, left.done)
}

// mayRepeatAbort reports whether a command may be the repetition of a PREEMPT AND ABORT that still
// waits for writes. Its initiator would conclude from the missing key that the victim is fenced.
func (u *LU) mayRepeatAbort(t *Task) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return t.cmd.action == prPreemptAbort && len(u.pr.victims()) > 0 && u.pr.state.Find(t.nexus.port.id()) >= 0
}

// stepReserveOut answers BUSY if the change could not be saved. Nothing has changed here, so the
// command has the same effect when it is sent again. After BUSY the hosts' drivers send it again by
// themselves. Sense data would go to the cluster software that sent the command, which gives up.
func stepReserveOut(t *Task) bool {
	if t.Req.Err != nil {
		t.Status = Busy
	}
	return true
}

// changeReservations computes the new state, saves it, and only then makes it valid. Save runs
// without LU.mu; another change of the state waits for pr.saving. It returns nil if nothing was
// changed.
func (u *LU) changeReservations(t *Task) *reservationChange {
	u.pr.saving.Lock()
	defer u.pr.saving.Unlock()
	u.mu.Lock()
	c := u.newReservationChange(t)
	u.mu.Unlock()
	if c.apply(&u.pr); t.Status != Good {
		return nil
	}
	if t.Req.Err = u.pr.store.Save(u.pr.volume, c.Next); t.Req.Err != nil {
		return nil
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.pr.state = c.Next
	u.pr.recent = append(slices.DeleteFunc(u.pr.recent, (*reservationChange).isComplete), c)
	u.set(reserved, u.holder != nil || u.pr.active())
	u.announce(c)
	return c
}

// kept returns the saved state of the volume.
func (u *LU) kept() ReservationState {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.pr.state
}

// keep changes the saved state outside of the reservations, and returns when the change is saved.
func (u *LU) keep(modify func(*ReservationState)) error {
	u.pr.saving.Lock()
	defer u.pr.saving.Unlock()
	next := u.kept()
	modify(&next)
	if err := u.pr.store.Save(u.pr.volume, next); err != nil {
		return err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.pr.state = next
	return nil
}

func (u *LU) newReservationChange(t *Task) *reservationChange {
	return &reservationChange{Change: reservation.NewChange(u.pr.state, t.nexus.port.id()), t: t,
		key: binary.BigEndian.Uint64(t.Buf), action: binary.BigEndian.Uint64(t.Buf[8:])}
}

// attentions are the unit attentions for the notices of a change.
var attentions = map[reservation.Notice]code{
	reservation.RegistrationPreempted: ascRegistrationsPreempt,
	reservation.ReservationReleased:   ascReservationsReleased,
	reservation.ReservationPreempted:  ascReservationsPreempted,
}

// announce establishes the unit attentions of a change, and finds the nexuses whose commands are to
// be aborted.
func (u *LU) announce(c *reservationChange) {
	for n := range u.nexuses {
		if notice, ok := c.Notices[n.port.id()]; ok && n != c.t.nexus {
			n.attention(attentions[notice])
		}
		if n.abort != nil && c.ends(n) {
			c.aborts = append(c.aborts, n)
		}
	}
}

// dead reports whether the device has lost its lease, or was closed.
func (u *LU) dead() bool {
	r := &block.Request{Op: block.Read, Done: make(completion, 1)}
	u.dev.Submit([]*block.Request{r})
	select {
	case <-r.Done.(completion):
		return DeviceLost(r.Err)
	default: // the request waits for the lease, so the lease is not lost
		return false
	}
}
