package targets

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/targetpb"
)

// SetHostGroup creates or changes a host group. Target.enforced of the group's targets says when
// removed initiators can no longer write.
func (s *Service) SetHostGroup(ctx context.Context, in *targetpb.SetHostGroupRequest) (g *targetpb.HostGroup, err error) {
	for range changeTries {
		if err = s.setHostGroup(ctx, in); in.Revision != 0 || !errors.Is(err, fsm.ErrRevision) {
			break
		}
	}
	if err == nil {
		g, err = s.changedHostGroup(in.Name)
	}
	return g, leader.Status(err)
}

func (s *Service) setHostGroup(ctx context.Context, in *targetpb.SetHostGroupRequest) error {
	g := &fsmpb.HostGroup{Name: in.Name}
	err := s.leader.View(func(v *fsm.View) (err error) {
		if in.Create {
			return nil
		}
		if g, err = v.HostGroups().Get(in.Name); err != nil {
			return err
		}
		g.Revision = cmp.Or(in.Revision, g.Revision)
		for _, t := range v.Targets() {
			if err == nil && fsm.UsesHostGroup(t, g.Name) {
				err = s.mayLearn(v, t, in.GetAccount())
			}
		}
		return err
	})
	if err != nil {
		return err
	}
	if in.Initiators != nil {
		g.Initiators = in.Initiators.Names
	}
	g.Initiators = slices.DeleteFunc(withNames(g.Initiators, in.AddInitiators), func(name string) bool { return hasName(in.RemoveInitiators, name) })
	if in.Account != nil {
		g.Account = *in.Account
	}
	_, err = s.propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_SetHostGroup{SetHostGroup: &fsmpb.SetHostGroup{Group: g}}})
	return err
}

// withNames returns a list of initiators with those added that it lacks.
func withNames(list, add []string) []string {
	return slices.Concat(list, slices.DeleteFunc(slices.Clone(add), func(name string) bool { return hasName(list, name) }))
}

// mayLearn refuses to give a target another account while one of its hosts is not approved for
// secrets. High availability may have chosen that host because the target had none.
func (s *Service) mayLearn(v *fsm.View, t *fsmpb.Target, account string) error {
	if account == "" || slices.Contains(fsm.AccountsOf(t), account) {
		return nil
	}
	for _, host := range fsm.HostsOf(t) {
		if v.ServingNode(host).GetSettings().GetUnapproved() {
			return refused("target %s: %s", t.Name, unapproved(s.nameOf(v, host)))
		}
	}
	return nil
}

func unapproved(node string) string {
	return fmt.Sprintf("host %s is not approved for CHAP secrets; approve it with shaman set-roles", node)
}

// DeleteHostGroup deletes a host group that no LUN names.
func (s *Service) DeleteHostGroup(ctx context.Context, in *targetpb.DeleteHostGroupRequest) (*targetpb.DeleteHostGroupReply, error) {
	c := &fsmpb.DeleteHostGroup{Name: in.Name, Revision: in.Revision}
	if _, err := s.propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_DeleteHostGroup{DeleteHostGroup: c}}); err != nil {
		return nil, leader.Status(err)
	}
	return &targetpb.DeleteHostGroupReply{}, nil
}

// ListHostGroups describes one host group or all, with the targets that use them.
func (s *Service) ListHostGroups(_ context.Context, in *targetpb.ListHostGroupsRequest) (*targetpb.ListHostGroupsReply, error) {
	groups, err := s.hostGroups(in.Name)
	return &targetpb.ListHostGroupsReply{Groups: groups}, leader.Status(err)
}

// changedHostGroup describes a group, by its name alone if it has been deleted since the change.
func (s *Service) changedHostGroup(name string) (*targetpb.HostGroup, error) {
	switch groups, err := s.hostGroups(name); {
	case errors.Is(err, fsm.ErrUnknownHostGroup):
		return &targetpb.HostGroup{Name: name}, nil
	case err != nil:
		return nil, err
	default:
		return groups[0], nil
	}
}

func (s *Service) hostGroups(name string) (out []*targetpb.HostGroup, err error) {
	err = s.leader.View(func(v *fsm.View) (err error) {
		list := make([]*fsmpb.HostGroup, 1)
		if name == "" {
			list = v.HostGroups().List()
		} else if list[0], err = v.HostGroups().Get(name); err != nil {
			return err
		}
		users := map[string][]string{}
		for _, t := range v.Targets() {
			for _, g := range t.HostGroups {
				users[g.Name] = append(users[g.Name], t.Name)
			}
		}
		for i, g := range list {
			out = append(out, hostGroupOut(g))
			out[i].Targets = users[g.Name]
		}
		return nil
	})
	return out, err
}

func hostGroupOut(g *fsmpb.HostGroup) *targetpb.HostGroup {
	return &targetpb.HostGroup{Name: g.Name, Revision: g.Revision, Initiators: g.Initiators, Account: g.Account}
}
