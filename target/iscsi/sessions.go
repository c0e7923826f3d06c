package iscsi

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
)

// Sessions returns the sessions of a target, the oldest first, including those that are about to be
// logged in. The name is TargetInfo.Name.
func (s *Server) Sessions(target string) (list []SessionInfo) {
	t := s.targetInUse(target)
	if t == nil {
		return nil
	}
	t.each(func(x *session) {
		if !x.isQuiesced() {
			list = append(list, x.describe())
		}
	})
	slices.SortFunc(list, func(a, b SessionInfo) int {
		if c := a.Since.Compare(b.Since); c != 0 {
			return c
		}
		return strings.Compare(a.Address, b.Address)
	})
	return list
}

func (s *session) describe() SessionInfo {
	info := s.target.info.Load()
	former := s.formerDisks(info)
	return SessionInfo{Initiator: s.who.Name, ISID: s.isid, Address: s.conn.RemoteAddr().String(), Portal: s.conn.LocalAddr().String(),
		Account: s.who.User, Since: s.since, Problem: s.problem(info, former), Failure: s.failure(), Former: former}
}

// failure describes the lowest LUN whose volume cannot be opened.
func (s *session) failure() (text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	lowest := math.MaxInt
	for number, p := range s.paths {
		if failure := p.failure.Load(); failure != nil && number < lowest {
			lowest, text = number, *failure
		}
	}
	return text
}

// formerDisks returns SessionInfo.Former.
func (s *session) formerDisks(info *TargetInfo) map[int]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	former := map[int]uint64{}
	for number, known := range s.claims.known {
		former[number] = known.state
	}
	for _, l := range info.LUNs {
		if l.Contents == 0 || l.Contents == former[l.Number] {
			delete(former, l.Number)
		}
	}
	if len(former) == 0 {
		return nil
	}
	return former
}

// problem describes the LUNs that the initiator knows as other disks, or lacks the account for.
func (s *session) problem(info *TargetInfo, former map[int]uint64) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var blocked []int
	for number, p := range s.paths {
		_, changed := former[number]
		if at := p.openLUN.Load(); at != nil && at.claims != nil && s.resumed {
			changed = changed || at.claims.isSuspected() && at.claims.suspicion == holdsOldDisk
		}
		if p.isBlocked() || changed && !p.isUnblocked() {
			blocked = append(blocked, number)
		}
	}
	if len(blocked) == 0 {
		if g := info.Unauthenticated(s.who); g != nil {
			return "the session lacks the rights of host group " + g.Name + " because it has not authenticated with that group's CHAP account"
		}
		return ""
	}
	subject := fmt.Sprintf("LUN %d is", slices.Min(blocked))
	if len(blocked) > 1 {
		subject = fmt.Sprintf("LUN %d and %d more are", slices.Min(blocked), len(blocked)-1)
	}
	return subject + " blocked because the initiator knows another disk by that number; log out and log in again, " +
		"or remove the old device and run iscsi lun-unblock"
}

// Drain ends the sessions of a target that Targets does not have any more: each finishes its
// commands, tells its initiator, and is closed. Drain returns nil when nothing uses the target's
// volumes any more. When ctx ends first, it closes the connections and returns the error of ctx.
// The next Drain then waits for the commands that are still at a device.
func (s *Server) Drain(ctx context.Context, target *TargetInfo) error {
	if t := s.targetInUse(target.Name); t != nil {
		t.each((*session).stopGently)
		select {
		case <-t.gone:
		case <-ctx.Done():
			t.each((*session).kill)
			return ctx.Err()
		}
	}
	if err := s.haltUnserved(ctx); err != nil {
		return err
	}
	return s.awaitHalted(ctx, target.Has)
}

// lunIDs lists the session's LUNs in the eight-byte form, sorted, except those that are blocked.
func (s *session) lunIDs() (ids []uint64) {
	luns := s.target.info.Load().LUNsFor(s.who)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range luns {
		if p := s.paths[l.Number]; p == nil || !p.isBlocked() {
			ids = append(ids, lunID(l.Number))
		}
	}
	slices.Sort(ids)
	return ids
}
