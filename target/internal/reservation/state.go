// Package reservation has the rules of persistent reservations (SPC-4, 5.12), which NVMe has taken
// over from SCSI. The command sets decode the commands, and decide when a change is saved.
package reservation

import "slices"

// The types of reservations, with their numbers in SCSI and in the saved state.
const (
	WriteExclusive            = 1
	ExclusiveAccess           = 3
	WriteExclusiveRegistrants = 5
	ExclusiveRegistrants      = 6
	WriteExclusiveAll         = 7
	ExclusiveAll              = 8
)

// MaxRegistrations limits what initiators can make the target store.
const MaxRegistrations = 1024

func validType(k byte) bool {
	return k == WriteExclusive || k == ExclusiveAccess || k >= WriteExclusiveRegistrants && k <= ExclusiveAll
}

// AllRegistrants reports whether every registrant holds a reservation of a type.
func AllRegistrants(k byte) bool { return k == WriteExclusiveAll || k == ExclusiveAll }

func readsAllowed(k byte) bool {
	return k == WriteExclusive || k == WriteExclusiveRegistrants || k == WriteExclusiveAll
}

// ID names a registrant, connected or not. In SCSI, that is an initiator port and a target port. In
// NVMe, it is a host, and Port is 0.
type ID struct {
	Initiator string
	Port      uint16
}

// Registration is a registrant with its reservation key.
type Registration struct {
	Initiator string
	Port      uint16 // relative identifier of the target port
	Key       uint64
}

// ID returns the registrant.
func (r Registration) ID() ID { return ID{r.Initiator, r.Port} }

// State is saved with a volume: its persistent reservations, and the SANITIZE operation under way.
type State struct {
	Generation    uint32
	Registrations []Registration
	Holder        string // initiator port that holds the reservation; unused for types of all registrants
	HolderPort    uint16 // target port through which it holds it
	Type          byte   // type of the reservation; 0: none
	Persist       bool   // APTPL: an initiator asked for them to survive power loss
	Sanitize      Sanitization
}

// Find returns the index of a registrant in Registrations, or -1.
func (s *State) Find(id ID) int {
	return slices.IndexFunc(s.Registrations, func(r Registration) bool { return r.ID() == id })
}

// HasKey reports whether a registrant is registered with a key.
func (s *State) HasKey(id ID, key uint64) bool {
	return slices.Contains(s.Registrations, Registration{id.Initiator, id.Port, key})
}

// HolderID returns the registrant that has made the reservation.
func (s *State) HolderID() ID { return ID{s.Holder, s.HolderPort} }

// HolderKey returns the holder's key; 0 if all registrants hold the reservation.
func (s *State) HolderKey() uint64 {
	if i := s.Find(s.HolderID()); i >= 0 && !AllRegistrants(s.Type) {
		return s.Registrations[i].Key
	}
	return 0
}

// Hold makes a registrant the holder of a reservation. With kind 0 it ends the reservation.
func (s *State) Hold(kind byte, id ID) {
	s.Type, s.Holder, s.HolderPort = kind, id.Initiator, id.Port
}

// Holds reports whether a registrant holds the reservation.
func (s *State) Holds(id ID) bool {
	if AllRegistrants(s.Type) {
		return s.Find(id) >= 0
	}
	return s.Type != 0 && s.HolderID() == id
}

// Conflicts reports whether the reservation forbids a command. reads says that it only reads.
func (s *State) Conflicts(id ID, reads bool) bool {
	if s.Type == 0 || s.Holds(id) || s.Type >= WriteExclusiveRegistrants && s.Find(id) >= 0 {
		return false
	}
	return !reads || !readsAllowed(s.Type)
}

// Fences reports whether the state may forbid commands that an earlier one has admitted.
func (s *State) Fences(was *State) bool {
	return s.Type != 0 && (s.Type != was.Type || s.HolderID() != was.HolderID() || s.Generation != was.Generation)
}
