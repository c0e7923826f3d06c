package cs

import (
	"errors"
	"fmt"

	"pstorage/cs/chunk"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/meta/metapb"
	"pstorage/meta/rules"
)

// admission receives the leader's verdict on the replicas of the inventory, applies it, and starts
// to serve. It returns whether the leader answers questions. question is the number of the question
// that was asked before the inventory was sent.
func (s *Server) admission(st stream, question uint64) (confirms bool, err error) {
	members := make(map[chunk.ID]uint64)
	step := s.progress.beginAdmission(st)
	for first := true; ; first = false {
		m, err := st.Recv()
		if err == nil {
			err = s.checkCommitted(m, first)
		}
		if err != nil {
			return false, err
		}
		s.follow(m.Protection)
		s.collisions.enable(m.Uncompared)
		page := m.GetAdmission()
		switch {
		case m.Message == nil: // what has come in the meantime
			continue
		case page == nil:
			return false, fmt.Errorf("expected an admission from the metadata server, but received %T", m.GetMessage())
		case page.Refused != "":
			s.data.Admit(false)
			if page.Removed {
				return false, fmt.Errorf("%w: %s", ErrRemoved, page.Refused)
			}
			if page.Duplicate {
				return false, fmt.Errorf("%w: %w: %s", ErrRefused, ErrCopy, page.Refused)
			}
			return false, fmt.Errorf("%w: %s", ErrRefused, page.Refused)
		}
		if err := s.admit(page); err != nil {
			s.data.Admit(false)
			return false, fmt.Errorf("admission: %w", err)
		}
		step()
		for _, c := range page.Members {
			members[chunkOf(c)] = c.Version
		}
		if page.Last {
			s.promoteMembers(members, step)
			if confirms = page.Confirms && !s.cfg.LeftOut.Has(rules.R6revert); confirms {
				s.data.Confirm(question)
			} else {
				s.data.Admit(true)
			}
			return confirms, nil
		}
	}
}

// admit applies one page of the admission: replicas that are not members become stale, the others
// get their version.
func (s *Server) admit(page *metapb.Admission) error {
	var stale []chunk.ID
	for _, list := range [][]*metapb.ChunkAt{page.Stale, page.Unknown} {
		for _, c := range list {
			stale = append(stale, chunkOf(c))
		}
	}
	if len(stale) > 0 {
		if err := s.engine.Demote(stale); err != nil {
			return err
		}
		s.forgetReports(stale...)
	}
	for _, c := range page.Unknown { // the chunk may be created again, with the same versions
		history := storeapi.HistoryOf(s.engine, chunkOf(c))
		history.Forget()
		history.Disown()
	}
	return s.bumpMembers(page.Members)
}

// bumpMembers bumps members to their versions. A replica with a higher version keeps it: the
// volume's holder has bumped it since. A replica that cannot serve is reported, so that the
// metadata servers drop it, and does not keep the others from being admitted.
func (s *Server) bumpMembers(members []*metapb.ChunkAt) error {
	for i, err := range s.engine.BumpAll(bumpsOf(members)) {
		switch {
		case err == nil, errors.As(err, new(storeapi.ErrStaleVersion)), errors.Is(err, storeapi.ErrUnverified):
		case errors.Is(err, storeapi.ErrIO), errors.Is(err, storeapi.ErrNoChunk), errors.Is(err, storeapi.ErrStaleReplica):
			s.onBadReplica(chunkOf(members[i]), err.Error(), false)
		default:
			return err
		}
	}
	return nil
}

// promoteMembers promotes syncing replicas that the metadata servers have committed as in sync,
// because the Promote command was lost. A replica that was prepared since the process started may
// still be pulling, so it is promoted only once its pull is complete. For the others the engine
// knows whether their data are complete, and refuses if not. A refused replica stays syncing, which
// the metadata servers see in the next inventory.
func (s *Server) promoteMembers(members map[chunk.ID]uint64, step func()) {
	var late []store.Replica
	for r := range s.engine.Inventory {
		v, member := members[r.ID]
		if member && r.State == store.Syncing && r.Version >= v && s.pulls.mayPromote(r.ID, r.Version) {
			late = append(late, r)
		}
	}
	for _, r := range late {
		if err := s.promoteLate(r.ID, r.Version); err != nil {
			s.log.Warn("cannot mark the replica as in sync", "chunk", r.ID, "version", r.Version, "error", err)
			continue
		}
		s.pulls.forget(r.ID)
		step()
	}
}

// promoteLate promotes a replica at its version. The volume's holder may bump that version at any
// time, so the call is repeated with the new one. Holders bump only members, and no replica has
// become a member in another way since the admission began.
func (s *Server) promoteLate(id chunk.ID, version uint64) error {
	for {
		err := s.engine.Promote(id, version)
		var bumped storeapi.ErrStaleVersion
		if !errors.As(err, &bumped) || bumped.Have <= version {
			return err
		}
		version = bumped.Have
	}
}
