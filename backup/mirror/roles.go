package mirror

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/backup/mirror/peerpb"
	"pstorage/meta/mirrorpb"
)

// ErrIncomplete means that Promote must be repeated when the peer has sent its last writes.
var ErrIncomplete = errors.New("the peer has not sent its last writes yet")

// ErrNoConflict means that Resync would give up writes that the peer is going to receive.
var ErrNoConflict = refusef("the peer has not taken over, so there is no split brain; use mirror sync to send the last writes, " +
	"or mirror promote to undo the demotion")

// Demote closes a primary's volumes to users, and takes the final point. The mirror's job sends it.
func (s *Site) Demote(ctx context.Context, id []byte) error {
	if err := s.finishPromotion(ctx, id); err != nil {
		return err
	}
	return s.decide(ctx, id, func(st *mirrorpb.Status) error {
		if st.Mirror.Role != mirrorpb.Role_PRIMARY {
			return nil
		}
		err := s.settle(ctx, st)
		if status.Code(err) == codes.FailedPrecondition {
			return refusef("%s; stop the clients of the mirror's volumes first", Message(err))
		}
		if err != nil {
			return err
		}
		return s.step(ctx, st.Mirror, &mirrorpb.Change{Step: &mirrorpb.Change_Demote{Demote: NewID()}})
	})
}

// Promote makes this site primary if the peer yields. With force it does not contact the peer.
func (s *Site) Promote(ctx context.Context, id []byte, force bool) error {
	err := s.decide(ctx, id, func(st *mirrorpb.Status) error {
		m, promote := st.Mirror, &mirrorpb.Change_Promote{Force: force}
		if m.Role == mirrorpb.Role_PRIMARY {
			return nil
		}
		if !force {
			err := s.persist(ctx, func() (bool, error) {
				return false, s.callPeerOf(ctx, m, func(l *link) (err error) {
					promote.PeerTerm, err = l.obtainYield(ctx, m)
					return err
				})
			})
			if err != nil {
				return err
			}
		}
		return s.step(ctx, m, &mirrorpb.Change{Step: &mirrorpb.Change_Promote_{Promote: promote}})
	})
	if err != nil {
		return err
	}
	return s.finishPromotion(ctx, id)
}

// obtainYield returns the peer's term once it has yielded.
func (l *link) obtainYield(ctx context.Context, m *mirrorpb.Mirror) (term uint64, err error) {
	own := m.Summary()
	peer, err := l.describe(ctx, m)
	switch {
	case err != nil || peer == nil: // a peer that has received nothing cannot be primary
		return 0, err
	case peer.Role == mirrorpb.Role_PRIMARY:
		return 0, refusef("peer %s is primary; run mirror demote there first", m.Peer)
	case peer.Consent || own.Covers(peer):
		reply, err := ask(ctx, l, l.Yield, &peerpb.Summary{Mirror: m.Id, Summary: own})
		return reply.GetSummary().GetTerm(), err
	case peer.Comparing:
	case m.Term > peer.Term:
		return 0, refusef("peer %s has unreplicated writes from before a failover; run mirror resync there first", m.Peer)
	case m.Role == mirrorpb.Role_DEMOTED && !m.Consent && !own.Comparing && !peer.Covers(own):
		return 0, refusef("both sites have unreplicated writes; run mirror resync at the site that should give up its own")
	}
	return 0, ErrIncomplete
}

// finishPromotion discards the transfer that a promotion has interrupted, which opens the volumes.
func (s *Site) finishPromotion(ctx context.Context, id []byte) error {
	return s.decide(ctx, id, func(st *mirrorpb.Status) error {
		if st.Mirror.Role != mirrorpb.Role_PRIMARY || st.Mirror.Incoming == nil {
			return nil
		}
		return s.discard(ctx, st)
	})
}

// Resync lets the peer replace the writes that only this demoted site has.
func (s *Site) Resync(ctx context.Context, id []byte) error {
	return s.decide(ctx, id, func(st *mirrorpb.Status) error {
		switch st.Mirror.Role {
		case mirrorpb.Role_PRIMARY:
			return refusef("this site is primary; run mirror demote first")
		case mirrorpb.Role_SECONDARY:
			return nil
		}
		if err := s.checkConflict(ctx, st.Mirror); err != nil {
			return err
		}
		return s.step(ctx, st.Mirror, &mirrorpb.Change{Step: &mirrorpb.Change_Consent{Consent: &mirrorpb.Change_Empty{}}})
	})
}

// checkConflict fails unless the peer leads, or may have writes of its own. Consent stops a demoted
// site from sending, so in a planned failover the peer would be promoted without the last writes.
func (s *Site) checkConflict(ctx context.Context, m *mirrorpb.Mirror) error {
	if m.Consent || m.Standoff != mirrorpb.Standoff_NONE {
		return nil
	}
	return s.callPeerOf(ctx, m, func(l *link) error {
		peer, err := l.describe(ctx, m)
		if undecided := peer.GetComparing() && !peer.Consent; err != nil || undecided || standoff(m, peer) != mirrorpb.Standoff_NONE {
			return err
		}
		return ErrNoConflict
	})
}

// Remove ends a mirror at this site. A sender tries to notify its peer, which would otherwise
// appear to be up to date until it lags.
func (s *Site) Remove(ctx context.Context, id []byte) error {
	var m *mirrorpb.Mirror
	err := s.decide(ctx, id, func(st *mirrorpb.Status) error {
		m = st.Mirror
		remove := &mirrorpb.Change{Step: &mirrorpb.Change_Remove{Remove: &mirrorpb.Change_Empty{}}}
		if st.Mirror.Incoming != nil {
			return s.stepIdle(ctx, st, remove)
		}
		return s.step(ctx, st.Mirror, remove)
	})
	if status.Code(err) == codes.NotFound { // a reply was lost
		err = nil
	}
	if err == nil && m.GetRole() != mirrorpb.Role_SECONDARY {
		m.Error = mirrorpb.RemovedError
		s.shareError(ctx, m)
	}
	return err
}
