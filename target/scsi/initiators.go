package scsi

import (
	"maps"
	"slices"
)

// Recognition says whether an initiator port has identified a logical unit, or still takes it for
// the disk that had the same LUN before.
type Recognition uint8

const (
	// NotRecorded: nothing is recorded about the port, and nothing follows from that.
	NotRecorded Recognition = iota
	// Unidentified: the port has never identified the logical unit. (Every port that has is recorded.)
	Unidentified
	// Identified: the port has identified the logical unit.
	Identified
	// Mistaken: the port takes the logical unit for the disk that had the LUN before.
	Mistaken
	// Former: the port is Unidentified, and has used an earlier disk of the same LUN. It may have
	// logged out since.
	Former
)

// maxMistaken limits the mistaken ports recorded for a volume: a new one replaces the oldest.
// maxKnown limits the ports recorded because they have identified the volume: with more of them,
// that record is given up.
const (
	maxMistaken = 1024
	maxKnown    = 1024
)

// Recognition returns what is known of an initiator port, including notes that are not saved yet.
func (u *LU) Recognition(port string) Recognition {
	u.mu.Lock()
	defer u.mu.Unlock()
	s := u.pr.state
	if b, is := u.pr.notes[port]; is {
		s.setRecognition(port, b)
	}
	return s.recognition(port)
}

// InitiatorRecognition is Recognition, except that a port without a record is Mistaken if another
// port of its initiator is. That port's host may have been down when the LUN changed.
func (u *LU) InitiatorRecognition(port string) Recognition {
	own := u.Recognition(port)
	isSibling := func(other string) bool {
		return initiatorName(other) == initiatorName(port) && u.Recognition(other) == Mistaken
	}
	if own != Identified && slices.ContainsFunc(u.kept().Mistaken, isSibling) {
		return Mistaken
	}
	return own
}

// IdentifiedByInitiator reports whether any port of the same initiator is Identified.
func (u *LU) IdentifiedByInitiator(port string) bool {
	u.mu.Lock()
	ports := slices.AppendSeq(slices.Clone(u.pr.state.Known), maps.Keys(u.pr.notes))
	u.mu.Unlock()
	return slices.ContainsFunc(ports, func(other string) bool {
		return initiatorName(other) == initiatorName(port) && u.Recognition(other) == Identified
	})
}

// SetRecognition notes that an initiator port is Unidentified, Identified or Mistaken.
// SaveRecognitions saves the note.
func (u *LU) SetRecognition(port string, b Recognition) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.pr.notes == nil {
		u.pr.notes = map[string]Recognition{}
	}
	u.pr.notes[port] = b
}

// SaveRecognitions returns when all earlier notes are saved. It may block. One save serves all
// ports that log in together. After an error the notes remain for the next call.
func (u *LU) SaveRecognitions() error {
	var notes map[string]Recognition
	err := u.keepIf(func(s *ReservationState) (changed bool) {
		u.mu.Lock()
		notes = maps.Clone(u.pr.notes)
		u.mu.Unlock()
		for _, port := range slices.Sorted(maps.Keys(notes)) {
			changed = s.setRecognition(port, notes[port]) || changed
		}
		return changed
	})
	if err != nil {
		return err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.pr.notes, func(port string, b Recognition) bool {
		saved, is := notes[port]
		return is && saved == b
	})
	return nil
}

// Alone reports whether the initiator port has no other path to the logical unit, through another
// target port or another target.
func (n *Nexus) Alone() bool {
	n.lu.mu.Lock()
	defer n.lu.mu.Unlock()
	for o := range n.lu.nexuses {
		if o != n && o.port.Initiator == n.port.Initiator {
			return false
		}
	}
	return true
}

func (s *ReservationState) recognition(port string) Recognition {
	switch {
	case slices.Contains(s.Mistaken, port):
		return Mistaken
	case !s.KnowsAll:
		return NotRecorded
	case slices.Contains(s.Known, port):
		return Identified
	case slices.Contains(s.Former, port):
		return Former
	}
	return Unidentified
}

// setRecognition changes the record of a port. It returns false if there is nothing to change.
func (s *ReservationState) setRecognition(port string, b Recognition) (changed bool) {
	if old := s.recognition(port); old == b || old == NotRecorded && b != Mistaken {
		return false
	}
	s.Mistaken, s.Known, s.Former = without(s.Mistaken, port), without(s.Known, port), without(s.Former, port)
	switch {
	case b == Mistaken:
		s.Mistaken = append(s.Mistaken[max(0, len(s.Mistaken)+1-maxMistaken):], port)
	case b == Identified && len(s.Known) == maxKnown:
		s.Known, s.KnowsAll = nil, false
	case b == Identified && s.KnowsAll:
		s.Known = append(s.Known, port)
	}
	return true
}

// without returns a copy of a list of ports that lacks one.
func without(ports []string, port string) []string {
	return slices.DeleteFunc(slices.Clone(ports), func(p string) bool { return p == port })
}
