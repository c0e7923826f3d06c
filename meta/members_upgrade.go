package meta

import (
	"cmp"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
)

// level is the highest level of commands that this server knows.
func (s *Server) level() uint64 { return cmp.Or(s.config.Level, fsm.Level) }

// prepare configures a state machine for this server's version.
func (s *Server) prepare(m *fsm.Machine) {
	m.LeaveOut(s.config.LeftOut)
	m.Know(s.level())
}

// raise raises the cluster's level to the highest one that all metadata servers know, this one
// included.
func (m *membership) raise() {
	var have, common uint64
	err := m.t.View(func(v *fsm.View) error {
		have, common = v.Level(), v.CommonLevel()
		return nil
	})
	goal := min(common, m.t.level())
	if err != nil || goal <= have {
		return
	}
	if _, err := m.t.Propose(m.alive, &fsmpb.Command{Command: &fsmpb.Command_RaiseLevel{RaiseLevel: &fsmpb.RaiseLevel{Level: goal}}}); err != nil {
		m.t.log.Warn("cannot raise the metadata level", "level", goal, "error", err)
		return
	}
	m.t.log.Info("all metadata servers are upgraded", "level", goal)
	m.t.tell(event("metadata-upgraded", "all metadata servers are upgraded, and the previous version can no longer be started"))
}
