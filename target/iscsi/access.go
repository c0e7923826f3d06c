package iscsi

import (
	"errors"
	"slices"
)

// errForbidden means that an initiator was removed from the target during its login.
var errForbidden = errors.New("the initiator is no longer allowed")

// mayStay reports whether a description still has the session's initiator and, where portals can be
// removed online, its portal.
func (s *session) mayStay(info *TargetInfo) bool {
	if info.Spanning {
		if tag, served := info.GroupAt(s.conn.LocalAddr()); !served || tag != s.tag {
			return false
		}
	}
	return info.Keeps(s.who)
}

// isTaken reports whether a login would replace a session that has proved more than a name.
func (t *target) isTaken(by *session) (taken bool) {
	t.each(func(x *session) {
		taken = taken || by.replaces(x) && x.who.ByGroup && x.who.User != by.who.User && !x.isQuiesced()
	})
	return taken
}

// expel ends the sessions of initiators that the target no longer allows. Their queued commands
// are dropped, and Enforced waits for those that have reached a device.
func (t *target) expel(info *TargetInfo) {
	t.each(func(x *session) {
		if !x.mayStay(info) {
			x.kill()
		}
	})
}

// Enforced reports whether nothing that a description leaves out can write any more: the sessions
// of other initiators have ended, and so have the commands to other LUNs. Call it after Changed.
// Config.Watch is called when the answer may have changed.
func (s *Server) Enforced(info *TargetInfo) bool {
	enforced := !s.halting(info.Name)
	if t := s.targetInUse(info.Name); t != nil {
		t.each(func(x *session) { enforced = enforced && x.mayStay(info) && x.usesOnly(info.LUNsFor(x.who)) })
	}
	return enforced
}

// usesOnly reports whether all active paths of the session that are not closed yet lead to these
// LUNs.
func (s *session) usesOnly(luns []LUN) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for p := range s.unclosed {
		if !p.lun.Standby && !slices.Contains(luns, p.lun) {
			return false
		}
	}
	return true
}

// halting reports whether a volume that was removed from a target still has background work.
func (s *Server) halting(target string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for u := range s.working {
		if u.halted && u.target == target {
			return true
		}
	}
	return false
}
