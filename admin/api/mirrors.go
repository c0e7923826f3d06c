package api

import (
	"context"
	"time"

	"pstorage/admin"
	"pstorage/admin/views"
)

// MirrorPeer is a cluster that is paired with this one, or invited. No response has its keys.
type MirrorPeer struct {
	Name      string   `json:"name"`
	State     string   `json:"state" doc:"invited, expired, joining or paired."`
	Addresses []string `json:"addresses" doc:"Those of the peer's front ends."`
	Listen    []string `json:"listen,omitempty" doc:"The addresses at which this cluster accepts the peer."`
	Directory string   `json:"directory,omitempty" doc:"Confines the volumes that the peer creates here."`
}

func newMirrorPeer(p views.MirrorPeer) MirrorPeer {
	return MirrorPeer{Name: p.Name, State: p.State, Addresses: p.Addresses, Listen: p.Listen, Directory: p.Directory}
}

func (c *caller) listMirrorPeers(ctx context.Context, in *struct{ Paging }) (*reply[Page[MirrorPeer]], error) {
	all, err := c.admin.MirrorPeers(ctx)
	if err != nil {
		return nil, err
	}
	return pageOf(views.Map(all, newMirrorPeer), in.Paging, func(p MirrorPeer) string { return p.Name })
}

func (c *caller) getMirrorPeer(ctx context.Context, in *struct {
	Peer string `path:"peer" doc:"A name."`
}) (*reply[MirrorPeer], error) {
	p, err := c.admin.MirrorPeer(ctx, in.Peer)
	return &reply[MirrorPeer]{newMirrorPeer(p)}, missing(err, "peer", in.Peer)
}

// Mirror is a group of volumes that is replicated between this cluster and a peer.
type Mirror struct {
	Name      string    `json:"name"`
	Peer      string    `json:"peer"`
	Role      string    `json:"role" doc:"That of this site: primary, demoted or secondary."`
	State     string    `json:"state" doc:"initializing, ok, syncing, lagging, failed, demoted, promoting, two-primaries or split-brain."`
	Volumes   []string  `json:"volumes"`
	Interval  int64     `json:"interval_seconds"`
	Bandwidth uint64    `json:"bandwidth_limit" doc:"In bytes per second. 0 means no limit."`
	Lag       *int64    `json:"lag_seconds,omitempty" doc:"The age of the newest snapshot that both sites have. Absent until there is one."`
	LastSync  time.Time `json:"last_sync,omitzero" doc:"When that snapshot was taken."`
	Sent      uint64    `json:"sent_bytes"`
	Received  uint64    `json:"received_bytes"`
	Done      int64     `json:"done,omitempty" doc:"The progress of the current transfer, in the units of total."`
	Total     int64     `json:"total,omitempty"`
	Error     string    `json:"error,omitempty" doc:"Why the last transfer has failed."`
}

func newMirror(m views.Mirror) Mirror {
	return Mirror{Name: m.Name, Peer: m.Peer, Role: m.Role, State: m.State, Volumes: append([]string{}, m.Volumes...), Interval: m.Interval,
		Bandwidth: m.BandwidthLimit, Lag: m.Lag, LastSync: m.LastSyncTime, Sent: m.SentBytes, Received: m.ReceivedBytes,
		Done: m.Done, Total: m.Total, Error: m.Error}
}

func mirrorReply(m views.Mirror, err error) (*reply[Mirror], error) {
	return &reply[Mirror]{newMirror(m)}, err
}

func locatedMirror(m views.Mirror, err error) (*located[Mirror], error) {
	return &located[Mirror]{location("mirrors", m.Name), newMirror(m)}, err
}

// MirrorPath names a mirror in a URL.
type MirrorPath struct {
	Mirror string `path:"mirror" doc:"A name."`
}

// UpdateMirrorRequest has the settings of a mirror. An absent one keeps its value, or the default.
type UpdateMirrorRequest struct {
	Interval  *uint32 `json:"interval_seconds,omitempty" minimum:"1" doc:"The default is 300."`
	Bandwidth *uint64 `json:"bandwidth_limit,omitempty" doc:"In bytes per second. 0 means no limit."`
}

func (r UpdateMirrorRequest) settings() admin.MirrorSettings {
	s := admin.MirrorSettings{Bandwidth: r.Bandwidth}
	if r.Interval != nil {
		s.Interval = new(time.Duration(*r.Interval) * time.Second)
	}
	return s
}

// CreateMirrorRequest describes a new mirror.
type CreateMirrorRequest struct {
	Name    string   `json:"name" minLength:"1"`
	Peer    string   `json:"peer" minLength:"1"`
	Volumes []string `json:"volumes" minItems:"1" doc:"UUIDs or names. A name that ends with a slash stands for a directory."`
	UpdateMirrorRequest
}

func (c *caller) listMirrors(ctx context.Context, in *struct{ Paging }) (*reply[Page[Mirror]], error) {
	all, err := c.admin.Mirrors(ctx)
	if err != nil {
		return nil, err
	}
	return pageOf(views.Map(all, newMirror), in.Paging, func(m Mirror) string { return m.Name })
}

func (c *caller) getMirror(ctx context.Context, in *struct{ MirrorPath }) (*reply[Mirror], error) {
	m, err := c.admin.Mirror(ctx, in.Mirror)
	return mirrorReply(m, missing(err, "mirror", in.Mirror))
}

func (c *caller) createMirror(ctx context.Context, in *body[CreateMirrorRequest]) (*located[Mirror], error) {
	volumes, err := c.sourceNames(ctx, in.Body.Volumes)
	if err != nil {
		return nil, err
	}
	return locatedMirror(c.admin.CreateMirror(ctx, in.Body.Name, in.Body.Peer, volumes, in.Body.settings()))
}

func (c *caller) updateMirror(ctx context.Context, in *struct {
	MirrorPath
	Body UpdateMirrorRequest
}) (*reply[Mirror], error) {
	m, err := c.admin.SetMirror(ctx, in.Mirror, in.Body.settings())
	return mirrorReply(m, missing(err, "mirror", in.Mirror))
}

func (c *caller) planMirror(ctx context.Context, name string) (*admin.MirrorPlan, error) {
	plan, err := c.admin.PlanMirror(ctx, name)
	return plan, missing(err, "mirror", name)
}

func (c *caller) deleteMirror(ctx context.Context, in *struct{ MirrorPath }) (*struct{}, error) {
	plan, err := c.planMirror(ctx, in.Mirror)
	if err != nil {
		return nil, err
	}
	return nil, c.admin.RemoveMirror(ctx, plan)
}

func (c *caller) syncMirror(ctx context.Context, in *struct{ MirrorPath }) (*located[Mirror], error) {
	m, err := c.admin.SyncMirror(ctx, in.Mirror, admin.MirrorWait{NoWait: true})
	return locatedMirror(m, missing(err, "mirror", in.Mirror))
}

func (c *caller) demoteMirror(ctx context.Context, in *struct{ MirrorPath }) (*located[Mirror], error) {
	m, err := c.admin.DemoteMirror(ctx, in.Mirror, admin.MirrorWait{NoWait: true})
	return locatedMirror(m, missing(err, "mirror", in.Mirror))
}

func (c *caller) promoteMirror(ctx context.Context, in *struct {
	MirrorPath
	ClaimClearing
	Force bool `query:"force" doc:"Do not contact the peer. Writes that were not replicated are missing here."`
}) (*reply[Mirror], error) {
	plan, err := c.planMirror(ctx, in.Mirror)
	switch {
	case err != nil:
		return nil, err
	case in.Force:
		return mirrorReply(c.admin.ForcePromoteMirror(in.clearing(ctx), plan))
	}
	return mirrorReply(c.admin.PromoteMirror(in.clearing(ctx), in.Mirror))
}

func (c *caller) resyncMirror(ctx context.Context, in *struct{ MirrorPath }) (*reply[Mirror], error) {
	plan, err := c.planMirror(ctx, in.Mirror)
	if err != nil {
		return nil, err
	}
	return mirrorReply(c.admin.ResyncMirror(ctx, plan))
}

// CloneMirrorRequest says where the clones are created.
type CloneMirrorRequest struct {
	Directory string `json:"directory" minLength:"1" doc:"Each clone has the name of its volume below this directory."`
}

// MirrorClones are the clones of a mirror's volumes.
type MirrorClones struct {
	Volumes []string `json:"volumes"`
}

func (c *caller) cloneMirror(ctx context.Context, in *struct {
	MirrorPath
	Body CloneMirrorRequest
}) (*reply[MirrorClones], error) {
	directory, err := c.scope.newName(in.Body.Directory)
	if err == nil {
		_, err = c.planMirror(ctx, in.Mirror)
	}
	if err != nil {
		return nil, err
	}
	clones, err := c.admin.CloneMirror(ctx, in.Mirror, directory)
	return &reply[MirrorClones]{MirrorClones{append([]string{}, clones...)}}, err
}
