package nvme

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"pstorage/blockstore/block"
	"pstorage/target/internal/reservation"
)

// reservationTypes has the stored type for each type of NVMe.
var reservationTypes = []byte{0, reservation.WriteExclusive, reservation.ExclusiveAccess, reservation.WriteExclusiveRegistrants,
	reservation.ExclusiveRegistrants, reservation.WriteExclusiveAll, reservation.ExclusiveAll}

// The actions of Reservation Register, Acquire and Release.
const (
	actionRegister, actionUnregister, actionReplace = 0, 1, 2
	actionAcquire, actionPreempt, actionAbort       = 0, 1, 2
	actionRelease, actionClear                      = 0, 1

	bitIgnoreKey = 1 << 3
)

// registrantOf names a host in reservations: its host ID and a digest of its NQN, in hexadecimal.
// Only the NQN is authenticated, and copies of a machine may share an ID. Part of the format.
func registrantOf(id [16]byte, name string) reservation.ID {
	digest := sha256.Sum256([]byte(name))
	return reservation.ID{Initiator: hex.EncodeToString(id[:]) + hex.EncodeToString(digest[:])}
}

// reserve executes a reservation command on its own goroutine, because it waits for the store. The
// lock is held until preempted writes have ended, so that no report shows their key as gone
// earlier.
func (q *queue) reserve(c *command) {
	u, s := c.path.unit, pathError
	u.saving.Lock()
	switch {
	case block.IsDead(u.dev): // another server may have changed the reservations
		u.lose()
	case q.dead.Load():
	case c.opcode() == opReport:
		s = u.report(c)
	default:
		s = u.change(c)
	}
	u.saving.Unlock()
	q.conclude(c, s, time.Now())
	q.outbox.flush()
}

// change saves the next state, and only then puts it in force. The caller holds u.saving.
func (u *unit) change(c *command) status {
	sender := c.path.namespace.controller
	change := reservation.NewChange(u.reservations, sender.registrant)
	victims, err := applyCommand(change, c)
	switch {
	case errors.Is(err, reservation.ErrConflict):
		return conflict
	case errors.Is(err, reservation.ErrFull):
		return internalError
	case err != nil:
		return invalidField
	}
	if err := u.store.Save(u.key.id, change.Next); err != nil {
		sender.log.Warn("cannot save the reservations", "namespace", c.nsid(), "err", err)
		u.lose() // the change may have been committed nevertheless
		return pathError
	}
	var aborted sync.WaitGroup
	for _, p := range u.enforce(change.Next, victims, &aborted) {
		if n, id := p.namespace, p.namespace.controller.registrant; change.Notices[id] != 0 && id != change.Me {
			n.controller.noteReservation(n, change.Notices[id])
		}
	}
	aborted.Wait()
	return success
}

var errMalformed = errors.New("invalid reservation command")

// applyCommand returns the registrations whose writes are to be aborted.
func applyCommand(change *reservation.Change, c *command) (victims []reservation.Registration, err error) {
	action, kind := c.dword(10)&7, byte(0)
	if i := int(byte(c.dword(10) >> 8)); i < len(reservationTypes) {
		kind = reservationTypes[i]
	}
	switch isRelease := c.opcode() == opRelease; {
	case len(c.data) < 8 || len(c.data) < 16 && !isRelease || action > actionAbort || isRelease && action > actionClear:
		return nil, errMalformed
	case c.opcode() == opRegister:
		return nil, register(change, c, action)
	case c.dword(10)&bitIgnoreKey != 0:
		return nil, errMalformed
	case !change.Next.HasKey(change.Me, le.Uint64(c.data)):
		return nil, reservation.ErrConflict
	case isRelease && action == actionRelease:
		return nil, change.Release(kind)
	case isRelease:
		change.Clear()
		return nil, nil
	case action == actionAcquire:
		return nil, change.Reserve(kind)
	}
	if victims, err = change.Preempt(le.Uint64(c.data[8:]), kind); action == actionPreempt {
		victims = nil
	}
	return victims, err
}

// register executes Reservation Register. As in SCSI, the key 0 stands for no registration: Linux
// passes it on unchanged when a program unregisters with IOC_PR_REGISTER.
func register(change *reservation.Change, c *command, action uint32) error {
	state, me := &change.Next, change.Me
	key, next := le.Uint64(c.data), le.Uint64(c.data[8:])
	isRegistered, ignoresKey := state.Find(me) >= 0, c.dword(10)&bitIgnoreKey != 0
	var allowed bool
	switch action {
	case actionRegister:
		allowed = !isRegistered || state.HasKey(me, next) || ignoresKey && next == 0
	case actionReplace:
		allowed = ignoresKey || state.HasKey(me, key) // the former also registers a host
	case actionUnregister:
		allowed, next = ignoresKey && isRegistered || state.HasKey(me, key), 0
	}
	state.Generation++
	switch {
	case !allowed:
		return reservation.ErrConflict
	case next != 0:
		return change.Register(me, next)
	case !isRegistered:
		return errMalformed
	}
	change.Unregister(me)
	return nil
}

// enforce puts a state in force, aborts the writes of the victims, and returns the unit's paths.
func (u *unit) enforce(next reservation.State, victims []reservation.Registration, aborted *sync.WaitGroup) []*path {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.reservations = next
	for _, writes := range u.writes {
		for _, c := range *writes {
			if slices.ContainsFunc(victims, func(r reservation.Registration) bool { return r.ID() == c.path.namespace.controller.registrant }) {
				aborted.Add(1)
				c.aborted.Store(true)
				c.waiters = append(c.waiters, aborted.Done)
			}
		}
	}
	return slices.Collect(maps.Keys(u.paths))
}

// report executes Reservation Report. It names no controllers, because a host has several.
func (u *unit) report(c *command) status {
	const size, bitExtended, noController = 64, 1, 0xffff
	if c.dword(11)&bitExtended == 0 {
		return hostIDFormat
	}
	state := &u.reservations
	b := make([]byte, size*(1+len(state.Registrations)))
	le.PutUint32(b, state.Generation)
	le.PutUint16(b[5:], uint16(len(state.Registrations)))
	if b[4] = byte(slices.Index(reservationTypes, state.Type)); u.store.Durable() {
		b[9] = 1 // they persist through a power loss, whatever hosts ask for
	}
	for i, r := range state.Registrations {
		entry := b[size*(1+i):]
		if le.PutUint16(entry, noController); state.Holds(r.ID()) {
			entry[2] = 1
		}
		le.PutUint64(entry[8:], r.Key)
		id, _ := hex.DecodeString(r.Initiator) // registrantOf has encoded it
		copy(entry[16:32], id)
	}
	return c.respond(b)
}

// Share implements reservation.Observer.
func (u *unit) Share() {
	u.saving.Lock()
	defer u.saving.Unlock()
}

// Refresh implements reservation.Observer.
func (u *unit) Refresh() (fenced bool, err error) {
	u.saving.Lock()
	defer u.saving.Unlock()
	now, err := u.store.Load(u.key.id)
	if err != nil {
		return false, err
	}
	fenced = now.Fences(&u.reservations)
	u.enforce(now, nil, nil)
	return fenced, nil
}
