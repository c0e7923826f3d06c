package fsm

import (
	"fmt"

	"pstorage/meta/mirrorpb"
)

// demote closes the volumes to users, and takes the final point in the same entry.
func (s *mirrorStep) demote(point []byte) error {
	if s.m.Role != mirrorpb.Role_PRIMARY || s.m.Incoming != nil {
		return changedMeanwhile(s.m)
	}
	final, err := s.takePoint(point, s.now)
	if err != nil {
		return err
	}
	// The peer may have the first unsent point, but the second was never offered (R21offered).
	s.m.Role, s.m.Unsent = mirrorpb.Role_DEMOTED, append(s.m.Unsent[:min(len(s.m.Unsent), 1)], final)
	s.markEntries(s.m.Id)
	s.clearOutcome()
	s.sweep()
	return nil
}

// yield permits the peer to become primary if it has all writes (R21covers). It changes only the
// revision, which makes a concurrent promotion of this site fail (R21yield).
func (s *mirrorStep) yield(peer *mirrorpb.Summary) error {
	if s.m.Role == mirrorpb.Role_PRIMARY || !s.m.Consent && !peer.Covers(s.m.Summary()) {
		return changedMeanwhile(s.m)
	}
	return nil
}

// promote makes this site primary. Unless it is forced, the proposer has read the revision before
// the peer yielded. The volumes stay closed until an incoming point has been discarded.
func (s *mirrorStep) promote(c *mirrorpb.Change_Promote) error {
	if s.m.Role == mirrorpb.Role_PRIMARY {
		return nil
	}
	if len(s.m.Points()) == 0 {
		return refusef("mirror %s has not completed its first synchronization", s.m.Name)
	}
	if s.m.Partial {
		return refusef("mirror %s lacks volumes that were deleted here before mirror resync; wait until the peer has sent them", s.m.Name)
	}
	if c.GetForce() && s.m.Role == mirrorpb.Role_SECONDARY {
		s.blockWriters()
	}
	s.m.Role, s.m.Consent, s.m.Requested = mirrorpb.Role_PRIMARY, false, s.m.Revision
	if s.m.Incoming == nil {
		s.markEntries(nil)
	}
	s.markTakenOver(c.GetForce())
	s.recallDeletedNamed()
	s.clearOutcome()
	return s.raiseTerm(c.GetPeerTerm())
}

// raiseTerm gives a primary a term above the peer's. The sites never choose the same one.
func (s *mirrorStep) raiseTerm(above uint64) error {
	if s.m.Role != mirrorpb.Role_PRIMARY {
		return changedMeanwhile(s.m)
	}
	if above > maxMirrorTerm {
		return fmt.Errorf("term %d: %w", above, ErrInvalid)
	}
	if s.m.Term = max(s.m.Term, above) + 1; s.m.Founder != (s.m.Term%2 == 1) {
		s.m.Term++
	}
	return nil
}

// consent lets the peer replace what was written only here.
func (s *mirrorStep) consent() error {
	if s.m.Role != mirrorpb.Role_DEMOTED {
		return changedMeanwhile(s.m)
	}
	s.m.Consent = true
	s.clearOutcome()
	return nil
}
