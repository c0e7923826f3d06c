package iscsi

import (
	"errors"
	"slices"
)

// errForbidden means that an initiator was removed from the target during its login.
var errForbidden = errors.New("the initiator is no longer allowed")

// NoInitiator, as the only name in TargetInfo.Initiators, admits no initiator.
const NoInitiator = "none"

// expel ends the sessions of initiators that the target no longer allows. Their queued commands
// are dropped, and Enforced waits for those that have reached a device.
func (t *target) expel(info *TargetInfo) {
	t.each(func(x *session) {
		if !info.allows(x.initiator()) {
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
		t.each(func(x *session) { enforced = enforced && info.allows(x.initiator()) && x.usesOnly(info.LUNs) })
	}
	return enforced
}

// usesOnly reports whether all paths of the session that are not closed yet lead to these LUNs.
func (s *session) usesOnly(luns []LUN) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for p := range s.unclosed {
		if !slices.Contains(luns, p.lun) {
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
