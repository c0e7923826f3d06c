package api

import (
	"cmp"
	"context"

	"github.com/danielgtaylor/huma/v2"

	"pstorage/admin"
	"pstorage/admin/views"
)

// Target is an iSCSI target or an NVMe subsystem.
type Target struct {
	IQN           string   `json:"iqn" doc:"The IQN, or the NQN of an NVMe subsystem."`
	Protocol      string   `json:"protocol,omitempty" doc:"iscsi or nvme. Servers up to 0.5 omit it."`
	State         string   `json:"state" doc:"running, stopped, starting, stopping, service failed or unregistered."`
	Failure       string   `json:"failure,omitempty"`
	Host          string   `json:"host_name,omitempty" doc:"The host on which it is registered."`
	Portals       []Portal `json:"portals"`
	Initiators    []string `json:"initiators" doc:"The initiators that can log in. Empty means all."`
	Account       string   `json:"account,omitempty"`
	MutualAccount string   `json:"mutual_account,omitempty"`
	Comment       string   `json:"comment,omitempty"`
	LUNs          []LUN    `json:"luns"`
}

// Portal is an address of a target.
type Portal struct {
	Address string `json:"address"`
	Group   uint32 `json:"group"`
	Host    string `json:"host_name,omitempty" doc:"The host whose fixed address it is, if the target has paths through several hosts."`
}

// LUN is a disk of a target, or a namespace of a subsystem.
type LUN struct {
	Number    uint32    `json:"lun"`
	Volume    string    `json:"volume"`
	Size      uint64    `json:"size"`
	BlockSize uint32    `json:"block_size"`
	ReadOnly  bool      `json:"read_only"`
	Kept      bool      `json:"kept" doc:"The volume is not deleted with the LUN."`
	Offline   bool      `json:"offline,omitempty"`
	Groups    *[]string `json:"groups,omitempty" doc:"The host groups that see it, each NAME or NAME:ro. Absent means all initiators."`
}

func newTarget(t views.Target) Target {
	return Target{IQN: t.IQN, Protocol: t.Protocol(), State: t.State, Failure: t.Failure, Host: t.HostName,
		Initiators: append([]string{}, t.Initiators...), Account: t.Account, MutualAccount: t.Mutual, Comment: t.Comment,
		Portals: views.Map(t.Portals, func(p views.Portal) Portal { return Portal{p.Address, p.Group, p.Host} }),
		LUNs: views.Map(t.LUNs, func(l views.LUN) LUN {
			return LUN{l.Number, l.Volume, l.Size, l.BlockSize, l.ReadOnly, l.Kept, l.Offline, l.Groups}
		})}
}

func targetReply(t views.Target, err error) (*tagged[Target], error) {
	settings := newTarget(t)
	settings.State, settings.Failure, settings.Host = "", "", "" // they change without a request
	settings.Protocol = ""                                       // servers up to 0.5 must compute the same ETag
	return &tagged[Target]{contentTag(settings), newTarget(t)}, err
}

// TargetPath names a target in a URL.
type TargetPath struct {
	Target string `path:"target" doc:"An IQN, with or without the default prefix, or the full NQN of an NVMe subsystem."`
}

// Resolve keeps the meaning of a short name that looks like an NQN. huma calls it before a handler.
func (p *TargetPath) Resolve(ctx huma.Context) []error {
	p.Target = ctx.Context().Value(callerKey{}).(*caller).admin.PreferISCSI(ctx.Context(), p.Target)
	return nil
}

// TargetChange names the target that a request changes.
type TargetChange struct {
	TargetPath
	Conditional
}

// CreateTargetRequest describes a new target.
type CreateTargetRequest struct {
	Name          string   `json:"name" minLength:"1" doc:"An IQN, or an NQN if the protocol is nvme, with or without the default prefix."`
	Protocol      string   `json:"protocol,omitempty" enum:"iscsi,nvme" doc:"The default is iscsi. nvme creates an NVMe/TCP subsystem."`
	Portals       []string `json:"portals,omitempty" doc:"Each is IP[:PORT][,GROUP][@HOST]. The default is this host's address in each front network."`
	Initiators    []string `json:"initiators,omitempty" doc:"The initiators that can log in, or none. The default is all."`
	Account       string   `json:"account,omitempty" doc:"The CHAP account with which initiators authenticate."`
	MutualAccount string   `json:"mutual_account,omitempty" doc:"The CHAP account with which the target authenticates."`
	Comment       string   `json:"comment,omitempty"`
}

// UpdateTargetRequest has the properties of a target to change.
type UpdateTargetRequest struct {
	Portals          []string  `json:"portals,omitempty"`
	Initiators       *[]string `json:"initiators,omitempty" doc:"Replaces the list. An empty list admits all initiators."`
	AddInitiators    []string  `json:"add_initiators,omitempty"`
	RemoveInitiators []string  `json:"remove_initiators,omitempty" doc:"Removing the last initiator admits none."`
	Account          *string   `json:"account,omitempty"`
	MutualAccount    *string   `json:"mutual_account,omitempty"`
	Comment          *string   `json:"comment,omitempty"`
}

// AddLUNRequest makes an existing volume a LUN.
type AddLUNRequest struct {
	Number    uint32    `json:"lun" maximum:"65535" doc:"In an NVMe subsystem, the namespace ID, which starts at 1."`
	Volume    string    `json:"volume" doc:"A name or UUID. The volume is kept when the LUN is removed."`
	BlockSize uint32    `json:"block_size,omitempty" doc:"512, which is the default, or 4096."`
	ReadOnly  bool      `json:"read_only,omitempty"`
	Groups    *[]string `json:"groups,omitempty" doc:"The host groups that see it, each NAME or NAME:ro. The default is all initiators."`
}

var targetWait = admin.TargetWait{Timeout: admin.DefaultTargetWait}

// targetRevision evaluates If-Match, and returns the revision for which it holds. That is 0 if any
// will do.
func (c *caller) targetRevision(ctx context.Context, in TargetChange) (uint64, error) {
	if in.any() {
		return 0, nil
	}
	t, err := c.admin.Target(ctx, in.Target)
	now, err := targetReply(t, missing(err, "target", in.Target))
	return t.Revision, cmp.Or(err, in.check(now.ETag))
}

func (c *caller) checkTarget(ctx context.Context, in TargetChange) error {
	_, err := c.targetRevision(ctx, in)
	return err
}

// targetToActOn returns the context in which a POST changes a target only while If-Match holds.
func (c *caller) targetToActOn(ctx context.Context, in TargetChange) (context.Context, error) {
	if in.any() {
		return ctx, nil
	}
	iqn, invalid := admin.IQN(in.Target)
	revision, err := once(ctx, c, "target", func() (uint64, error) { return c.targetRevision(ctx, in) })
	return admin.If(ctx, admin.Condition{Target: iqn, Revision: revision}), cmp.Or(err, invalid)
}

func (c *caller) listTargets(ctx context.Context, in *struct{ Paging }) (*reply[Page[Target]], error) {
	all, err := c.admin.Targets(ctx)
	if err != nil {
		return nil, err
	}
	return pageOf(views.Map(all, newTarget), in.Paging, func(t Target) string { return t.IQN })
}

func (c *caller) getTarget(ctx context.Context, in *struct{ TargetPath }) (*tagged[Target], error) {
	t, err := c.admin.Target(ctx, in.Target)
	return targetReply(t, missing(err, "target", in.Target))
}

func (c *caller) createTarget(ctx context.Context, in *body[CreateTargetRequest]) (*created[Target], error) {
	b := in.Body
	t, err := c.admin.CreateTargetAs(ctx, b.Protocol == "nvme", b.Name,
		admin.CreateTargetOptions{Portals: b.Portals, Initiators: b.Initiators, Account: b.Account, Mutual: b.MutualAccount, Comment: b.Comment})
	out, err := targetReply(t, err)
	return out.at("targets", t.IQN), err
}

func (c *caller) updateTarget(ctx context.Context, in *struct {
	TargetChange
	Body UpdateTargetRequest
}) (*tagged[Target], error) {
	revision, err := c.targetRevision(ctx, in.TargetChange)
	if err != nil {
		return nil, err
	}
	b := in.Body
	t, err := c.admin.SetTarget(ctx, in.Target, admin.SetTargetOptions{Portals: b.Portals, Initiators: b.Initiators, Revision: revision,
		AddInitiators: b.AddInitiators, RemoveInitiators: b.RemoveInitiators, Account: b.Account, Mutual: b.MutualAccount, Comment: b.Comment})
	if admin.CodeOf(err) == admin.Refused { // perhaps because the revision has changed
		err = cmp.Or(c.checkTarget(ctx, in.TargetChange), err)
	}
	return targetReply(t, err)
}

func (c *caller) deleteTarget(ctx context.Context, in *struct {
	TargetChange
	ClaimClearing
	Force bool `query:"force" doc:"Delete the target even if it is registered on another host."`
}) (*struct{}, error) {
	plan, err := c.admin.PlanDeleteTarget(ctx, in.Target) // the deletion fails if the target changes from now on
	if err != nil {
		return nil, missing(err, "target", in.Target)
	}
	if err := c.checkTarget(ctx, in.TargetChange); err != nil {
		return nil, err
	}
	plan.Force = in.Force
	return nil, c.admin.DeleteTarget(in.clearing(ctx), plan)
}

func (c *caller) startTarget(ctx context.Context, in *struct{ TargetChange }) (*tagged[Target], error) {
	ctx, err := c.targetToActOn(ctx, in.TargetChange)
	if err != nil {
		return nil, err
	}
	return targetReply(c.admin.StartTarget(ctx, in.Target, targetWait))
}

func (c *caller) stopTarget(ctx context.Context, in *struct {
	TargetChange
	Force bool `query:"force" doc:"Stop the target even if initiators are logged in."`
}) (*tagged[Target], error) {
	ctx, err := c.targetToActOn(ctx, in.TargetChange)
	if err != nil {
		return nil, err
	}
	return targetReply(c.admin.StopTarget(ctx, in.Target, in.Force, targetWait))
}

func (c *caller) addLUN(ctx context.Context, in *struct {
	TargetChange
	Body AddLUNRequest
}) (*tagged[Target], error) {
	v, err := c.volume(ctx, in.Body.Volume)
	if err != nil {
		return nil, err
	}
	ctx, err = c.targetToActOn(ctx, in.TargetChange)
	if err != nil {
		return nil, err
	}
	return targetReply(c.admin.AddLUN(ctx, in.Target, in.Body.Number,
		admin.AddLUNOptions{Volume: v.Name, BlockSize: in.Body.BlockSize, ReadOnly: in.Body.ReadOnly, Groups: groupsOption(in.Body.Groups)}))
}

func (c *caller) removeLUN(ctx context.Context, in *struct {
	TargetChange
	ClaimClearing
	LUN   uint32 `path:"lun" maximum:"65535"`
	Force bool   `query:"force" doc:"Remove the LUN even if initiators are logged in."`
}) (*tagged[Target], error) {
	plan, err := c.admin.PlanDeleteLUN(ctx, in.Target, in.LUN) // the removal fails if the target changes from now on
	if err != nil {
		return nil, missing(err, "target", in.Target)
	}
	if err := c.checkTarget(ctx, in.TargetChange); err != nil {
		return nil, err
	}
	plan.Force = in.Force
	return targetReply(c.admin.DeleteLUN(in.clearing(ctx), plan))
}
