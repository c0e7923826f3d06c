package api

import (
	"cmp"
	"context"

	"pstorage/admin"
	"pstorage/admin/views"
)

// HostGroup is a named set of initiators that LUNs can be limited to.
type HostGroup struct {
	Name       string   `json:"name"`
	Initiators []string `json:"initiators"`
	Account    string   `json:"account,omitempty" doc:"The CHAP account with which the members must authenticate."`
	Targets    []string `json:"targets" doc:"The IQNs and NQNs of the targets whose LUNs use it."`
}

func newHostGroup(g views.HostGroup) HostGroup {
	return HostGroup{g.Name, g.Initiators, g.Account, g.Targets}
}

// HostGroupPath names a host group in a URL.
type HostGroupPath struct {
	Group string `path:"group" doc:"A name."`
}

// CreateHostGroupRequest describes a new host group.
type CreateHostGroupRequest struct {
	Name       string   `json:"name" minLength:"1"`
	Initiators []string `json:"initiators,omitempty"`
	Account    string   `json:"account,omitempty"`
}

// UpdateHostGroupRequest has the properties of a host group to change.
type UpdateHostGroupRequest struct {
	Initiators       *[]string `json:"initiators,omitempty" doc:"Replaces the members."`
	AddInitiators    []string  `json:"add_initiators,omitempty"`
	RemoveInitiators []string  `json:"remove_initiators,omitempty"`
	Account          *string   `json:"account,omitempty"`
}

// UpdateLUNRequest changes which initiators see a LUN.
type UpdateLUNRequest struct {
	Groups  *[]string `json:"groups,omitempty" doc:"Replaces the host groups. Each is NAME or NAME:ro. An empty list admits none, and [\"all\"] all."`
	Offline *bool     `json:"offline,omitempty" doc:"Hides the LUN from all initiators, so that it can be rolled back."`
	Unblock []string  `json:"unblock,omitempty" doc:"Initiators that have removed the device of an earlier disk with this number."`
}

// groupsOption converts the groups of a request, in which an empty list differs from none.
func groupsOption(groups *[]string) []string {
	if groups == nil {
		return nil
	}
	return views.LUN{Groups: groups}.GroupList()
}

func hostGroupRoutes() []route {
	return []route{
		{"GET /host-groups", "listHostGroups", clusterViewers, 200, "List groups of initiators and NVMe hosts", by((*caller).listHostGroups)},
		{"POST /host-groups", "createHostGroup", clusterAdmins, 201, "Create a host group", by((*caller).createHostGroup)},
		{"GET /host-groups/{group}", "getHostGroup", clusterViewers, 200, "Get a host group", by((*caller).getHostGroup)},
		{"PATCH /host-groups/{group}", "updateHostGroup", clusterAdmins, 200, "Change a host group", by((*caller).updateHostGroup)},
		{"DELETE /host-groups/{group}", "deleteHostGroup", clusterAdmins, 204, "Delete an unused host group", by((*caller).deleteHostGroup)},
		{"PATCH /targets/{target}/luns/{lun}", "updateLUN", clusterAdmins, 200, "Change which initiators see a LUN", by((*caller).updateLUN)},
	}
}

func (c *caller) listHostGroups(ctx context.Context, in *struct{ Paging }) (*reply[Page[HostGroup]], error) {
	all, err := c.admin.HostGroups(ctx, "")
	if err != nil {
		return nil, err
	}
	return pageOf(views.Map(all, newHostGroup), in.Paging, func(g HostGroup) string { return g.Name })
}

func (c *caller) getHostGroup(ctx context.Context, in *struct{ HostGroupPath }) (*reply[HostGroup], error) {
	found, err := c.admin.HostGroups(ctx, in.Group)
	if err != nil {
		return nil, missing(err, "host group", in.Group)
	}
	return &reply[HostGroup]{newHostGroup(found[0])}, nil
}

func (c *caller) createHostGroup(ctx context.Context, in *body[CreateHostGroupRequest]) (*located[HostGroup], error) {
	g, err := c.admin.CreateHostGroup(ctx, in.Body.Name, admin.HostGroupOptions{Initiators: &in.Body.Initiators, Account: &in.Body.Account})
	return &located[HostGroup]{location("host-groups", g.Name), newHostGroup(g)}, err
}

func (c *caller) updateHostGroup(ctx context.Context, in *struct {
	HostGroupPath
	Body UpdateHostGroupRequest
}) (*reply[HostGroup], error) {
	b := in.Body
	g, err := c.admin.SetHostGroup(ctx, in.Group,
		admin.HostGroupOptions{Initiators: b.Initiators, AddInitiators: b.AddInitiators, RemoveInitiators: b.RemoveInitiators, Account: b.Account})
	return &reply[HostGroup]{newHostGroup(g)}, err
}

func (c *caller) deleteHostGroup(ctx context.Context, in *struct{ HostGroupPath }) (*struct{}, error) {
	return nil, missing(c.admin.DeleteHostGroup(ctx, in.Group, 0), "host group", in.Group)
}

func (c *caller) updateLUN(ctx context.Context, in *struct {
	TargetChange
	LUN  uint32 `path:"lun" maximum:"65535"`
	Body UpdateLUNRequest
}) (*tagged[Target], error) {
	revision, err := c.targetRevision(ctx, in.TargetChange)
	if err != nil {
		return nil, err
	}
	t, err := c.admin.SetLUN(ctx, in.Target, in.LUN,
		admin.SetLUNOptions{Groups: groupsOption(in.Body.Groups), Offline: in.Body.Offline, Unblock: in.Body.Unblock, Revision: revision})
	if admin.CodeOf(err) == admin.Refused { // perhaps because the revision has changed
		err = cmp.Or(c.checkTarget(ctx, in.TargetChange), err)
	}
	return targetReply(t, err)
}
