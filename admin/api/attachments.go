package api

import (
	"context"
	"slices"
	"time"

	"pstorage/admin"
	"pstorage/admin/views"
)

// Attachment is the record of one host at a volume.
type Attachment struct {
	Volume   string    `json:"volume"`
	Host     string    `json:"host"`
	HostID   string    `json:"host_id"`
	ReadOnly bool      `json:"read_only"`
	State    string    `json:"state" doc:"attached, detaching or detached. Only detached guarantees that no write of the host can take effect."`
	Use      string    `json:"use" doc:"holder or forwarding while the host has the volume open, and otherwise idle."`
	Changed  time.Time `json:"changed_at"`
}

func newAttachment(a views.Attachment) Attachment {
	return Attachment{a.Volume, a.Host, a.HostID, a.ReadOnly, a.State, a.Use, a.ChangedAt}
}

// AttachRequest allows a host to serve a volume.
type AttachRequest struct {
	Volume    string `json:"volume" doc:"A name or UUID."`
	Host      string `json:"host" minLength:"1" doc:"The name or ID of a host that runs a front end."`
	ReadOnly  bool   `json:"read_only,omitempty"`
	FenceDead bool   `json:"fence_dead,omitempty" doc:"First detach the hosts whose target daemons have stopped reporting."`
}

func (c *caller) attachVolume(ctx context.Context, in *body[AttachRequest]) (*reply[Attachment], error) {
	v, err := c.volume(ctx, in.Body.Volume)
	if err != nil {
		return nil, err
	}
	a, err := c.admin.Attach(admin.IfSame(ctx, v), v.Name, admin.AttachOptions{Host: in.Body.Host, ReadOnly: in.Body.ReadOnly, FenceDead: in.Body.FenceDead})
	return &reply[Attachment]{newAttachment(a)}, err
}

func (c *caller) detachVolume(ctx context.Context, in *struct {
	VolumePath
	Host   string `path:"host" doc:"A name or ID."`
	Force  bool   `query:"force" doc:"Detach the host even if it has the volume open. Its clients get errors."`
	Forget bool   `query:"forget" doc:"Delete the host's record afterward, so that the host is no longer barred."`
}) (*reply[Attachment], error) {
	v, err := c.volume(ctx, in.Volume)
	if err != nil {
		return nil, err
	}
	a, err := c.admin.Detach(admin.IfSame(ctx, v), v.Name, admin.DetachOptions{Host: in.Host, Force: in.Force, Forget: in.Forget})
	return &reply[Attachment]{newAttachment(a)}, err
}

func (c *caller) listAttachments(ctx context.Context, in *struct {
	Paging
	Volume string `query:"volume" doc:"A name or UUID."`
	Host   string `query:"host" doc:"A name or ID."`
}) (*reply[Page[Attachment]], error) {
	var v views.Volume
	var err error
	if in.Volume != "" {
		if v, err = c.volume(ctx, in.Volume); err != nil {
			return nil, err
		}
	}
	all, err := c.admin.Attachments(ctx, v.Name, in.Host)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(a views.Attachment) bool { return !c.scope.holds(a.Volume) })
	return pageOf(views.Map(all, newAttachment), in.Paging, func(a Attachment) string { return a.Volume + "\x00" + a.Host + "\x00" + a.HostID })
}
