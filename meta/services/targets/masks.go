package targets

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/targetpb"
)

// SetLun changes which initiators see a LUN. Target.enforced says when the others can no longer
// write.
func (s *Service) SetLun(ctx context.Context, in *targetpb.SetLunRequest) (*targetpb.Target, error) {
	return s.change(ctx, in.Name, in.Revision, func(now *current) (*fsmpb.Command, error) {
		l, err := lun(now, in.Number)
		if err := cmp.Or(err, s.mayMask(now, in.Mask)); err != nil {
			return nil, err
		}
		next := proto.CloneOf(l)
		if in.Mask != nil || in.Unmask {
			next.Mask = maskIn(in.Mask)
		}
		if in.Offline != nil {
			s.setOffline(next, *in.Offline, in.Temporary)
		}
		next.Unblocked = withNames(next.Unblocked, in.Unblock)
		if err := s.keepsLogins(now, l, next); err != nil {
			return nil, err
		}
		return setLun(now, next), nil
	})
}

func setLun(now *current, next *fsmpb.Lun) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_SetLun{SetLun: &fsmpb.SetLun{Name: now.Name, Revision: now.Revision, Lun: next}}}
}

// keepsLogins refuses to replace a LUN, or with nil to remove it, if that would lock initiators out
// of unmasked LUNs. A host group's account admits to a target only while a LUN names the group.
func (s *Service) keepsLogins(now *current, old, next *fsmpb.Lun) error {
	accounts, open := []string{now.Account}, false
	for _, l := range now.Luns {
		if l == old {
			l = next
		}
		open = open || l != nil && l.Mask == nil
		for _, g := range now.HostGroups {
			if slices.ContainsFunc(l.GetMask().GetGroups(), func(a *fsmpb.GroupAccess) bool { return a.Name == g.Name }) {
				accounts = append(accounts, g.Account)
			}
		}
	}
	if !open || !now.Enabled || now.Account == "" || old.Mask == nil {
		return nil
	}
	served, how := s.report(now.Host, now.Name)
	if how == unknown {
		return notYet("target %s: host %s has not reported its initiators yet", now.Name, now.node)
	}
	for _, x := range slices.Concat(served.GetSessions(), s.standbySessions(now.Target)) {
		if !slices.Contains(accounts, x.Account) {
			return refused("initiator %s would lose all LUNs of target %s, which accepts account %s only because of LUN %d; "+
				"log it in with the target's account, or remove it from its host group", x.Initiator, now.Name, x.Account, old.Number)
		}
	}
	return nil
}

// mayMask refuses a mask with a group that is unknown, or whose account the hosts must not learn.
func (s *Service) mayMask(now *current, mask *targetpb.LunMask) error {
	if mask == nil {
		return nil
	}
	return s.leader.View(func(v *fsm.View) error {
		for _, access := range mask.Groups {
			g, err := v.HostGroups().Get(access.GetName())
			if err := cmp.Or(err, s.mayLearn(v, now.Target, g.GetAccount())); err != nil {
				return err
			}
		}
		return nil
	})
}

func maskIn(in *targetpb.LunMask) *fsmpb.LunMask {
	if in == nil {
		return nil
	}
	out := &fsmpb.LunMask{}
	for _, g := range in.Groups {
		out.Groups = append(out.Groups, &fsmpb.GroupAccess{Name: g.GetName(), ReadOnly: g.GetReadOnly()})
	}
	return out
}

func maskOut(in *fsmpb.LunMask) *targetpb.LunMask {
	if in == nil {
		return nil
	}
	out := &targetpb.LunMask{}
	for _, g := range in.Groups {
		out.Groups = append(out.Groups, &targetpb.GroupAccess{Name: g.Name, ReadOnly: g.ReadOnly})
	}
	return out
}
