package meta

import (
	"bytes"
	"cmp"
	"context"

	"pstorage/internal/release"
	"pstorage/meta/client"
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

// yieldToOldMembers ends this server if it was elected in a cluster that an older release still
// runs. To raise the level would end the old members, and leave no way back.
func (t *term) yieldToOldMembers(ctx context.Context) error {
	var level uint64
	err := t.View(func(v *fsm.View) error {
		level = v.Level()
		return nil
	})
	if err != nil || level >= release.OldestLevel {
		return err
	}
	for _, address := range t.others() {
		if t.isOldMember(ctx, address) {
			err := release.ClusterTooOld(address)
			t.breakDown(err)
			return err
		}
	}
	return nil
}

func (s *Server) isOldMember(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, presentTimeout)
	defer cancel()
	reply, err := client.Ask(ctx, address, s.reach()...)
	isMember := err == nil && bytes.Equal(reply.ClusterId, s.identity.ClusterID[:])
	return isMember && reply.KnownLevel < release.OldestLevel
}

// leaveOldLevels raises the level of a cluster that an older release has left, so that the leader
// can use all commands of release.OldestLevel. It does not wait for members that are down, because
// they can return only with a version that knows the level.
func (t *term) leaveOldLevels(ctx context.Context) error {
	var commands []*fsmpb.Command
	err := t.View(func(v *fsm.View) error {
		if v.Level() >= release.OldestLevel {
			return nil
		}
		for _, m := range v.MetadataServers() {
			if m.Level < release.OldestLevel {
				set := &fsmpb.SetMember{Id: m.Id, Address: m.Address, ClientAddress: m.ClientAddress, Version: m.Version, Level: release.OldestLevel}
				commands = append(commands, &fsmpb.Command{Command: &fsmpb.Command_SetMember{SetMember: set}})
			}
		}
		commands = append(commands, raiseLevel(release.OldestLevel))
		return nil
	})
	for _, c := range commands {
		if err == nil {
			_, err = t.Propose(ctx, c)
		}
	}
	return err
}

func raiseLevel(level uint64) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_RaiseLevel{RaiseLevel: &fsmpb.RaiseLevel{Level: level}}}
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
	if _, err := m.t.Propose(m.alive, raiseLevel(goal)); err != nil {
		m.t.log.Warn("cannot raise the metadata level", "level", goal, "error", err)
		return
	}
	m.t.log.Info("all metadata servers are upgraded", "level", goal)
	m.t.tell(event("metadata-upgraded", "all metadata servers are upgraded, and the previous version can no longer be started"))
}
