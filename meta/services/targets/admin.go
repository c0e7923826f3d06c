package targets

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/targetpb"
)

// CreateTarget makes a target, stopped and without LUNs.
func (s *Service) CreateTarget(ctx context.Context, in *targetpb.CreateTargetRequest) (*targetpb.Target, error) {
	host, err := s.registers(ctx, in)
	if err != nil {
		return nil, leader.Status(err)
	}
	t := &fsmpb.Target{Name: in.Name, Portals: portalsIn(in.Portals), Initiators: in.Initiators, Account: in.Account, Mutual: in.Mutual,
		Host: host, Comment: in.Comment}
	if err := s.resolvePortals(t, nil); err != nil {
		return nil, leader.Status(err)
	}
	if err := cmp.Or(s.checkSecrets(t.Account, t.Mutual), s.checkSubsystemSecrets(t)); err != nil {
		return nil, leader.Status(err)
	}
	if err := s.mayShare(t); err != nil {
		return nil, leader.Status(err)
	}
	r, err := s.propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_CreateTarget{CreateTarget: &fsmpb.CreateTarget{Target: t}}})
	if err != nil {
		return nil, leader.Status(err)
	}
	return s.one(r.(*fsmpb.Target).Name)
}

// setTo returns the command that replaces a target's record by next, nil if they are equal.
func (s *Service) setTo(now *current, next *fsmpb.Target) (c *fsmpb.Command, err error) {
	err = s.leader.View(func(v *fsm.View) error {
		next, err = v.Checked(next)
		return err
	})
	if err != nil || proto.Equal(now.Target, next) {
		return nil, err
	}
	return &fsmpb.Command{Command: &fsmpb.Command_SetTarget{SetTarget: &fsmpb.SetTarget{Revision: now.Revision, Target: next}}}, nil
}

// SetTarget changes a target's attributes. Its portals and accounts can be changed only while it is
// stopped. Target.enforced tells when removed initiators can no longer write.
func (s *Service) SetTarget(ctx context.Context, in *targetpb.SetTargetRequest) (*targetpb.Target, error) {
	return s.change(ctx, in.Name, in.Revision, func(now *current) (*fsmpb.Command, error) {
		next := proto.CloneOf(now.Target)
		if err := s.setPortals(next, in.Portals); err != nil {
			return nil, err
		}
		setServed(next, in)
		if err := editInitiators(next, in.AddInitiators, in.RemoveInitiators); err != nil {
			return nil, err
		}
		if in.Comment != nil {
			next.Comment = *in.Comment
		}
		if in.Groups != nil {
			next.Groups = groupsIn(in.Groups.Groups)
		}
		c, err := s.setTo(now, next)
		if err != nil || c == nil {
			return nil, err
		}
		if err := s.mayChange(now, c.GetSetTarget().Target); err != nil {
			return nil, err
		}
		return c, cmp.Or(s.checkSecrets(next.Account, next.Mutual), s.checkSubsystemSecrets(next))
	})
}

// mayChange refuses settings that the target cannot take in its present state.
func (s *Service) mayChange(now *current, next *fsmpb.Target) error {
	samePortals := slices.EqualFunc(now.Portals, next.Portals, func(p, q *fsmpb.Portal) bool { return proto.Equal(p, q) })
	pathsStay := samePortals || keepsPaths(now.Target, next)
	sameAccounts := now.Account == next.Account && now.Mutual == next.Mutual
	if pathsStay && sameAccounts {
		return nil
	}
	if err := s.stopped(now); err != nil || samePortals {
		return err
	}
	return s.mayShare(next)
}

// setPortals replaces the portals, if any are given, and removes the groups that have none left.
func (s *Service) setPortals(next *fsmpb.Target, portals []*targetpb.Portal) error {
	if len(portals) == 0 {
		return nil
	}
	before := next.Portals
	next.Portals = portalsIn(portals)
	err := s.resolvePortals(next, before)
	fsm.DropUnusedGroups(next)
	return err
}

// setServed copies the accounts and initiators that a request sets into next.
func setServed(next *fsmpb.Target, in *targetpb.SetTargetRequest) {
	if in.Account != nil {
		next.Account = *in.Account
	}
	if in.Mutual != nil {
		next.Mutual = *in.Mutual
	}
	if in.Initiators != nil {
		next.Initiators = in.Initiators.Names
	}
}

// RegisterTarget assigns a stopped target to another node, or to none. The targets that share its
// addresses go with it, and must be stopped too.
func (s *Service) RegisterTarget(ctx context.Context, in *targetpb.RegisterTargetRequest) (*targetpb.Target, error) {
	host, err := s.registers(ctx, in)
	if err != nil {
		return nil, leader.Status(err)
	}
	return s.change(ctx, in.Name, in.Revision, func(now *current) (*fsmpb.Command, error) {
		if now.Host == host {
			return nil, nil
		}
		if err := s.stopped(now); err != nil {
			return nil, err
		}
		if err := s.mayRegister(now); err != nil {
			return nil, err
		}
		next := proto.CloneOf(now.Target)
		next.Host = host
		return s.setTo(now, next)
	})
}

// StartTarget orders the target's node to serve it.
func (s *Service) StartTarget(ctx context.Context, in *targetpb.StartTargetRequest) (*targetpb.Target, error) {
	writers := exclusion{leader: s.leader}
	defer writers.end()
	return s.change(ctx, in.Name, in.Revision, func(now *current) (*fsmpb.Command, error) {
		if now.Host == "" {
			return nil, refused("target %s is not registered on a host", now.Name)
		}
		if err := s.own(ctx, now, in); err != nil {
			return nil, err
		}
		if now.Enabled {
			return nil, nil
		}
		var files fsm.LUNFiles
		if err := s.leader.View(func(v *fsm.View) error { files = v.LUNFilesOf(now.Target); return nil }); err != nil {
			return nil, err
		}
		if err := writers.begin(ctx, files); err != nil {
			return nil, err
		}
		next := proto.CloneOf(now.Target)
		next.Enabled = true
		return s.setTo(now, next)
	})
}

// own refuses a request from a node that the target is not assigned to. A request that names no
// node comes from an administrator. A target at a shared address that moves belongs to all nodes.
func (s *Service) own(ctx context.Context, now *current, by caller) error {
	if by.GetHost() == "" || now.Host == "" || now.floats {
		return nil
	}
	host, err := s.registers(ctx, by)
	byName := now.Host == by.GetHost() // the host's first report has raced with a request; admit corrects that
	if err == nil && host != now.Host && !byName {
		err = refused("target %s is registered on host %s", now.Name, now.node)
	}
	return err
}

// StopTarget orders the node to stop serving a target, unless initiators are connected.
func (s *Service) StopTarget(ctx context.Context, in *targetpb.StopTargetRequest) (*targetpb.StopTargetReply, error) {
	var connected bool
	t, err := s.change(ctx, in.Name, in.Revision, func(now *current) (c *fsmpb.Command, err error) {
		if connected = false; !now.Enabled {
			return nil, nil
		}
		if !in.Force {
			if err := s.own(ctx, now, in); err != nil {
				return nil, err
			}
			if connected, err = s.connected(now); connected || err != nil {
				return nil, err
			}
		}
		next := proto.CloneOf(now.Target)
		next.Enabled = false
		return s.setTo(now, next)
	})
	if err != nil {
		return nil, err
	}
	return &targetpb.StopTargetReply{Target: t, Connected: connected}, nil
}

// DeleteTarget deletes a stopped target and the volumes of the LUNs that are not kept.
func (s *Service) DeleteTarget(ctx context.Context, in *targetpb.DeleteTargetRequest) (*targetpb.DeleteTargetReply, error) {
	name, err := fsm.TargetName(in.Name)
	if err != nil {
		return nil, leader.Status(err)
	}
	err = s.forget(ctx, name, in.Revision, func(now *current, going *leaving) (*fsmpb.Command, error) {
		if err := s.deletable(ctx, now, in); err != nil {
			return nil, err
		}
		c := &fsmpb.DeleteTarget{Name: now.Name, Revision: now.Revision}
		for _, l := range now.Luns {
			if l.Kept {
				continue
			}
			volume, err := s.judge(now, l, in.Force, going)
			if err != nil {
				return nil, err
			}
			c.Volumes = append(c.Volumes, volume)
		}
		return &fsmpb.Command{Command: &fsmpb.Command_DeleteTarget{DeleteTarget: c}}, nil
	})
	if err != nil {
		return nil, leader.Status(err)
	}
	return &targetpb.DeleteTargetReply{}, nil
}

// deletable tells whether a target may be deleted. force allows that for targets of other nodes,
// and for those that a node has not stopped serving yet, but not for those that are to run.
func (s *Service) deletable(ctx context.Context, now *current, in *targetpb.DeleteTargetRequest) error {
	switch {
	case now.Enabled:
		return refused("target %s is running; stop it first", now.Name)
	case in.Force:
		return nil
	}
	if err := s.own(ctx, now, in); err != nil {
		return err
	}
	return s.stopped(now)
}

// ListTargets describes one target, those of a node, or all.
func (s *Service) ListTargets(ctx context.Context, in *targetpb.ListTargetsRequest) (*targetpb.ListTargetsReply, error) {
	out := &targetpb.ListTargetsReply{Refused: s.refusedHosts()}
	if in.Name != "" {
		name, err := fsm.TargetName(in.Name)
		if err != nil {
			return nil, leader.Status(err)
		}
		t, err := s.one(name)
		if err != nil {
			return nil, err
		}
		out.Targets = append(out.Targets, t)
		return out, nil
	}
	host, err := s.registers(ctx, in)
	if err != nil {
		return nil, leader.Status(err)
	}
	err = s.leader.View(func(v *fsm.View) error {
		for _, t := range v.Targets() {
			if host == "" || host == t.Host {
				out.Targets = append(out.Targets, s.describe(v, t, in.Sessions))
			}
		}
		return nil
	})
	return out, leader.Status(err)
}
