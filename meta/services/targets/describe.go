package targets

import (
	"fmt"
	"slices"
	"strings"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/targetpb"
	"pstorage/ploop/descriptor"
)

// describe describes a target: its record, the state of its volumes, and the last report of its
// node.
func (s *Service) describe(v *fsm.View, t *fsmpb.Target, sessions bool) *targetpb.Target {
	out := &targetpb.Target{
		Name: t.Name, Revision: t.Revision, Portals: portalsOut(t.Portals), Initiators: t.Initiators, Account: t.Account, Mutual: t.Mutual,
		Groups: groupsOut(t.Groups), Host: t.Host, Enabled: t.Enabled, Comment: t.Comment, SharedAddress: fsm.SharedAddress(t),
	}
	for _, g := range t.HostGroups {
		out.HostGroups = append(out.HostGroups, hostGroupOut(g))
	}
	held := false
	for _, l := range t.Luns {
		lun := &targetpb.Lun{Number: l.Number, BlockSize: l.BlockSize, ReadOnly: l.ReadOnly, File: l.File, Kept: l.Kept,
			Mask: maskOut(l.Mask), Offline: l.Offline, Temporary: l.OfflineUntil != 0, Unblocked: l.Unblocked}
		if f, err := v.File(l.File); err == nil {
			lun.Path, lun.Size, lun.Disk, lun.Serial = f.Path, lunSize(v, f.Node), f.Node.Disk, fsm.SerialOf(v, f)
			lun.Used = min(f.Counts.Chunks*f.Policy.ChunkSize, f.Node.Size)
			lun.UsedEarlier = f.EarlierChunks * f.Policy.ChunkSize
			lun.TakenOver = f.Node.TakenOver || isForeignNamespace(t, f)
			held = held || f.Node.Holder != nil
			if f.Parent != nil && f.Parent.Path != f.Path {
				lun.CloneOf = strings.TrimPrefix(f.Parent.Path, "/") + "@" + fsm.SnapshotLabel(f.Parent.Snapshot)
			}
		}
		out.Luns = append(out.Luns, lun)
	}
	served, how := s.report(t.Host, t.Name)
	name := s.nameOf(v, t.Host)
	out.Status, out.Failure = state(t, served, how, held)
	out.Enforced = new(s.enforced(t, out.Status))
	if out.Failure == "" && out.Status == targetpb.Target_FAILED {
		out.Failure = fmt.Sprintf("node %s is down", name)
	}
	if t.Host != "" {
		out.HostName = name
	}
	if h := v.Host(t.Host); h != nil {
		out.Host, out.HostId = h.Name, h.Id
	}
	if sessions {
		out.Sessions = slices.Concat(served.GetSessions(), s.standbySessions(t))
	}
	if fsm.Spans(t) {
		s.describePaths(v, t, out)
	}
	return out
}

// lunSize returns the size of a LUN's volume, or of its ploop disk, which may have been resized
// since the LUN was added. The leader can read a descriptor only if it is a small file.
func lunSize(v *fsm.View, volume *fsmpb.Node) uint64 {
	if volume.Disk == "" {
		return volume.Size
	}
	path, _, _ := strings.Cut(volume.Disk, "@")
	if f, err := v.Lookup(path); err == nil {
		if d, err := descriptor.Parse(v.Content(f.ID), ""); err == nil {
			return uint64(d.Size)
		}
	}
	return volume.Size
}

// state derives a target's state from its record, the last report of its node, whether the node is
// alive, and whether a client has one of its volumes open.
func state(t *fsmpb.Target, served *targetpb.Served, how hearing, held bool) (now targetpb.Target_Status, failure string) {
	switch {
	case t.Host == "":
		return targetpb.Target_UNREGISTERED, ""
	case !t.Enabled && how == alive && served != nil, !t.Enabled && how == unknown && held:
		return targetpb.Target_STOPPING, ""
	case !t.Enabled:
		return targetpb.Target_STOPPED, ""
	case how == silent:
		return targetpb.Target_FAILED, ""
	case served == nil, served.Standby && served.Running:
		return targetpb.Target_STARTING, ""
	case served.Running:
		return targetpb.Target_RUNNING, served.Failure // some of its portals have failed
	case served.Failure != "":
		return targetpb.Target_FAILED, served.Failure
	}
	return targetpb.Target_STARTING, ""
}

// stopped refuses a change that needs the target to be stopped, if the target is to run or its node
// may still serve it. It does not wait for a node that is silent: the leases on the volumes prevent
// harm.
func (s *Service) stopped(now *current) error {
	if now.Enabled {
		return refused("target %s is running; stop it first", now.Name)
	}
	held := false
	for _, f := range now.volumes {
		held = held || f.Node.Holder != nil
	}
	served, how := s.report(now.Host, now.Name)
	if is, _ := state(now.Target, served, how, held); is == targetpb.Target_STOPPING {
		return notYet("target %s is being stopped on host %s", now.Name, now.node)
	}
	return nil
}

// connected tells whether initiators are connected, by the last report of the target's node.
func (s *Service) connected(now *current) (bool, error) {
	served, how := s.report(now.Host, now.Name)
	switch how {
	case unknown:
		return false, notYet("target %s: host %s has not reported its initiators yet", now.Name, now.node)
	case silent:
		return false, refused("target %s: host %s is down, so its connected initiators are unknown; force the "+
			"operation to proceed", now.Name, now.node)
	}
	return len(served.GetSessions())+len(s.standbySessions(now.Target)) > 0, nil
}

func portalsIn(in []*targetpb.Portal) (out []*fsmpb.Portal) {
	for _, p := range in {
		out = append(out, &fsmpb.Portal{Address: p.GetAddress(), Group: p.GetGroup(), Host: p.GetHost()})
	}
	return out
}

func portalsOut(in []*fsmpb.Portal) (out []*targetpb.Portal) {
	for _, p := range in {
		out = append(out, &targetpb.Portal{Address: p.Address, Group: p.Group, HostId: p.Host})
	}
	return out
}

func groupsIn(in []*targetpb.Group) (out []*fsmpb.PortGroup) {
	for _, g := range in {
		out = append(out, &fsmpb.PortGroup{Id: g.GetId(), State: g.GetState(), Preferred: g.GetPreferred()})
	}
	return out
}

func groupsOut(in []*fsmpb.PortGroup) (out []*targetpb.Group) {
	for _, g := range in {
		out = append(out, &targetpb.Group{Id: g.Id, State: g.State, Preferred: g.Preferred})
	}
	return out
}
