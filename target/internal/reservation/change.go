package reservation

import (
	"errors"
	"slices"
)

// The reasons to refuse a change.
var (
	ErrConflict  = errors.New("reservation conflict")
	ErrType      = errors.New("invalid type of reservation")
	ErrOtherType = errors.New("the reservation has another type")
	ErrNoKey     = errors.New("the key to preempt is 0")
	ErrFull      = errors.New("too many registrations")
)

// Notice notifies a registrant of another one's change. The numbers are those of NVMe.
type Notice byte

// The notices.
const (
	RegistrationPreempted Notice = 1 + iota
	ReservationReleased
	ReservationPreempted
)

// Change computes the next state for one command. The caller has checked the sender's key, and
// discards the change after an error.
type Change struct {
	Next    State
	Me      ID            // the sender
	Notices map[ID]Notice // may include the sender, which must not be notified
}

// NewChange begins a change of a state, which it leaves as it is.
func NewChange(s State, me ID) *Change {
	s.Registrations = slices.Clone(s.Registrations)
	return &Change{Next: s, Me: me, Notices: map[ID]Notice{}}
}

// Register gives a registrant a key. Like Unregister, it leaves the generation to the caller,
// because one command can register several ports.
func (c *Change) Register(id ID, key uint64) error {
	switch i := c.Next.Find(id); {
	case i >= 0:
		c.Next.Registrations[i].Key = key
	case len(c.Next.Registrations) >= MaxRegistrations:
		return ErrFull
	default:
		c.Next.Registrations = append(c.Next.Registrations, Registration{id.Initiator, id.Port, key})
	}
	return nil
}

// Unregister removes a registration. A reservation that no other registrant holds ends with it.
func (c *Change) Unregister(id ID) {
	held := c.Next.Holds(id)
	c.Next.Registrations = slices.DeleteFunc(c.Next.Registrations, func(r Registration) bool { return r.ID() == id })
	if held && (!AllRegistrants(c.Next.Type) || len(c.Next.Registrations) == 0) {
		c.end()
	}
}

// end ends the reservation, and notifies those that it gave access to.
func (c *Change) end() {
	if c.Next.Type >= WriteExclusiveRegistrants {
		c.tell(ReservationReleased)
	}
	c.Next.Hold(0, ID{})
}

// tell notifies all that remain registered.
func (c *Change) tell(n Notice) {
	for _, r := range c.Next.Registrations {
		c.Notices[r.ID()] = n
	}
}

// Reserve gives the sender the reservation.
func (c *Change) Reserve(kind byte) error {
	switch {
	case !validType(kind):
		return ErrType
	case c.Next.Type == 0:
		c.Next.Hold(kind, c.Me)
	case !c.Next.Holds(c.Me) || c.Next.Type != kind:
		return ErrConflict
	}
	return nil
}

// Release ends the reservation if the sender holds it.
func (c *Change) Release(kind byte) error {
	switch {
	case !validType(kind):
		return ErrType
	case !c.Next.Holds(c.Me):
	case c.Next.Type != kind:
		return ErrOtherType
	default:
		c.end()
	}
	return nil
}

// Clear removes the reservation and all registrations.
func (c *Change) Clear() {
	c.tell(ReservationPreempted)
	c.Next.Registrations = nil
	c.Next.Hold(0, ID{})
	c.Next.Generation++
}

// Preempt removes the registrations that have a key, and returns them. If the holder of the
// reservation was among them, the sender takes the reservation (SPC-4, 5.12.11.2.6).
func (c *Change) Preempt(key uint64, kind byte) (removed []Registration, err error) {
	held := c.Next.Type
	everyone := AllRegistrants(held) && key == 0
	takes := everyone || held != 0 && !AllRegistrants(held) && key == c.Next.HolderKey()
	// Version 0.6 has saved registrations of NVMe hosts with the key 0.
	isKey := key != 0 || slices.ContainsFunc(c.Next.Registrations, func(r Registration) bool { return r.Key == 0 })
	switch {
	case takes && !validType(kind): // otherwise the type is ignored
		return nil, ErrType
	case !isKey && !everyone:
		return nil, ErrNoKey
	}
	c.Next.Registrations = slices.DeleteFunc(c.Next.Registrations, func(r Registration) bool {
		out := (everyone || r.Key == key) && (!takes || r.ID() != c.Me)
		if out {
			removed, c.Notices[r.ID()] = append(removed, r), RegistrationPreempted
		}
		return out
	})
	switch {
	case takes:
		if held != kind {
			c.tell(ReservationReleased)
		}
		c.Next.Hold(kind, c.Me)
	case len(removed) == 0:
		return nil, ErrConflict
	case AllRegistrants(held) && len(c.Next.Registrations) == 0:
		c.Next.Hold(0, ID{})
	}
	c.Next.Generation++
	return removed, nil
}
