package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"pstorage/admin/views"
	"pstorage/meta/targetpb"
)

// HostGroupOptions describe a host group, or changes of one. A nil field changes nothing.
type HostGroupOptions struct {
	Initiators                      *[]string // replaces the members
	AddInitiators, RemoveInitiators []string
	Account                         *string // CHAP account that the members authenticate with; empty: none
	// Wait and Revision are as in SetTargetOptions.
	Wait     time.Duration
	Revision uint64
}

func (o *HostGroupOptions) request(name string) (r *targetpb.SetHostGroupRequest, err error) {
	r = &targetpb.SetHostGroupRequest{Name: name, Account: o.Account, Revision: o.Revision}
	if o.Initiators != nil {
		if len(o.AddInitiators)+len(o.RemoveInitiators) > 0 {
			return nil, Errorf(Invalid, "either replace the list of initiators, or add and remove single initiators")
		}
		r.Initiators = &targetpb.InitiatorList{}
		if r.Initiators.Names, err = parseNamedInitiators(*o.Initiators); err != nil {
			return nil, err
		}
	}
	if r.AddInitiators, err = parseNamedInitiators(o.AddInitiators); err != nil {
		return nil, err
	}
	r.RemoveInitiators, err = parseNamedInitiators(o.RemoveInitiators)
	return r, err
}

// checkHostGroup fails if a request about a host group cannot be sent.
func checkHostGroup(name string) error {
	if name == "" {
		return Errorf(Invalid, "a host group name is required (for example, -g esx)")
	}
	return nil
}

// HostGroups returns the named group of iSCSI initiators, or all of them if name is empty.
func (c *Client) HostGroups(ctx context.Context, name string) ([]views.HostGroup, error) {
	reply, err := callTargets(ctx, c, "list host groups", targetpb.TargetsClient.ListHostGroups, &targetpb.ListHostGroupsRequest{Name: name})
	return views.Map(reply.GetGroups(), views.NewHostGroup), err
}

// CreateHostGroup creates a group of iSCSI initiators that LUNs can be limited to.
func (c *Client) CreateHostGroup(ctx context.Context, name string, o HostGroupOptions) (views.HostGroup, error) {
	r, err := o.request(name)
	if err := cmp.Or(err, checkHostGroup(name)); err != nil {
		return views.HostGroup{}, err
	}
	r.Create = true
	g, err := callTargets(ctx, c, "create host group "+name, targetpb.TargetsClient.SetHostGroup, r)
	return views.NewHostGroup(g), err
}

// SetHostGroup changes a host group, and returns when the initiators that have lost LUNs can no
// longer write to them. If a target's host does not confirm that in time, the change stays stored
// and the error is Unavailable.
func (c *Client) SetHostGroup(ctx context.Context, name string, o HostGroupOptions) (views.HostGroup, error) {
	r, err := o.request(name)
	if o.Initiators == nil && o.Account == nil && len(o.AddInitiators)+len(o.RemoveInitiators) == 0 {
		err = Errorf(Invalid, "nothing to change: specify initiators or an account")
	}
	if err := cmp.Or(err, checkHostGroup(name)); err != nil {
		return views.HostGroup{}, err
	}
	if len(r.RemoveInitiators) > 0 {
		warnOfNonMembers(ctx, c, name, r.RemoveInitiators)
	}
	g, err := callTargets(ctx, c, "host group "+name, targetpb.TargetsClient.SetHostGroup, r)
	for _, iqn := range g.GetTargets() {
		if err == nil {
			unconfirmed := &targetpb.Target{Name: iqn, Revision: g.GetRevision(), Enforced: new(uint64)} // both revisions have one counter
			_, err = c.awaitEnforced(ctx, unconfirmed, cmp.Or(o.Wait, DefaultTargetWait), "host group "+name+" was saved", "removed initiators may still write")
		}
	}
	return views.NewHostGroup(g), err
}

// warnOfNonMembers is warnOfUnlisted for a host group.
func warnOfNonMembers(ctx context.Context, c *Client, group string, remove []string) {
	groups, _ := c.HostGroups(ctx, group) // the change reports the error
	for _, name := range remove {
		if len(groups) == 1 && !slices.Contains(groups[0].Initiators, strings.ToLower(name)) {
			c.notify(Warning, "initiator %s is not a member of host group %s", name, group)
		}
	}
}

// DeleteHostGroup deletes a host group that no LUN names. revision is as in HostGroupOptions.
func (c *Client) DeleteHostGroup(ctx context.Context, name string, revision uint64) error {
	if err := checkHostGroup(name); err != nil {
		return err
	}
	_, err := callTargets(ctx, c, "delete host group "+name, targetpb.TargetsClient.DeleteHostGroup,
		&targetpb.DeleteHostGroupRequest{Name: name, Revision: revision})
	return err
}
