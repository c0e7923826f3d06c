package admin

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/meta/metapb"
)

// fenceTimeout is added to Config.Timeout for calls that may wait until a dead host is fenced.
const fenceTimeout = 15 * time.Second

// AttachOptions modify Attach.
type AttachOptions struct {
	Host     string // name or ID; empty: this host
	ReadOnly bool
	// FenceDead first detaches, by force, the other hosts whose target daemons and CSI daemons have
	// stopped reporting.
	FenceDead bool
	// Exclusive refuses the attachment if another host is attached or is not yet fenced.
	Exclusive bool
	// HostID names a host that the cluster need not know, together with its name in Host.
	HostID string
	// Alias is listed instead of the name of this host, or of the host with HostID.
	Alias string
}

// Attach allows a host's front ends to serve a volume, together with those of other attached hosts.
// It can be repeated.
func (c *Client) Attach(ctx context.Context, volume string, o AttachOptions) (views.Attachment, error) {
	a, err := c.changeAttachment(ctx, "attach "+volume, o.Host,
		func(ctx context.Context, s metapb.AttachmentsClient, host *metapb.HostName) (*metapb.VolumeAttachment, error) {
			host.Id, host.Shown = cmp.Or(o.HostID, host.Id), cmp.Or(o.Alias, host.Shown)
			return s.AttachVolume(ctx, &metapb.AttachVolumeRequest{Path: NamespacePath(volume), Host: host,
				ReadOnly: o.ReadOnly, FenceDead: o.FenceDead, Exclusive: o.Exclusive})
		})
	if err == nil && o.FenceDead {
		c.reportBarred(ctx, volume)
	}
	return a, err
}

// reportBarred names the hosts that are fenced off a volume, by this call or an earlier one.
func (c *Client) reportBarred(ctx context.Context, volume string) {
	all, _ := c.Attachments(ctx, volume, "") // the attachment has succeeded either way
	for _, a := range all {
		if a.State == "detached" {
			c.notify(Info, "host %s is fenced off %s", a.Host, volume)
		}
	}
}

// DetachOptions modify Detach.
type DetachOptions struct {
	Host  string // name or ID; empty: this host
	Force bool   // also if the host has the volume open; its clients get errors
	// Forget deletes the host's record afterwards, so that the host is no longer barred.
	Forget bool
}

// Detach bars a host from a volume until it is attached again. When Detach returns nil, no write
// from that host can take effect any more. After an error it can be repeated.
func (c *Client) Detach(ctx context.Context, volume string, o DetachOptions) (views.Attachment, error) {
	a, err := c.changeAttachment(ctx, "detach "+volume, o.Host,
		func(ctx context.Context, s metapb.AttachmentsClient, host *metapb.HostName) (*metapb.VolumeAttachment, error) {
			return s.DetachVolume(ctx, &metapb.DetachVolumeRequest{Path: NamespacePath(volume), Host: host, Force: o.Force, Forget: o.Forget})
		})
	if errors.Is(err, errNotFenced) {
		err = Errorf(Unavailable, "detach %s: %w; check the cluster with pstorage stat, and repeat the command", volume, errNotFenced)
	}
	return a, err
}

// errNotFenced means that a call has timed out, perhaps while the leader waited for chunk servers.
var errNotFenced = errors.New("timed out before fencing was confirmed")

type attachmentCall func(context.Context, metapb.AttachmentsClient, *metapb.HostName) (*metapb.VolumeAttachment, error)

func (c *Client) changeAttachment(ctx context.Context, what, host string, call attachmentCall) (views.Attachment, error) {
	here, err := c.ThisHost()
	if err != nil {
		return views.Attachment{}, err
	}
	// The change may wait for long, so find out first whether the cluster answers.
	if _, err := callMeta(ctx, c, metapb.MetaClient.Members, &metapb.MembersRequest{}); err != nil {
		return views.Attachment{}, c.Explain("contact the cluster", err)
	}
	conn, err := c.Conn()
	if err != nil {
		return views.Attachment{}, err
	}
	name := &metapb.HostName{Name: host}
	if host == "" {
		name = &metapb.HostName{Name: here.Name, Id: here.ID, Shown: here.Shown}
	}
	ctx, cancel := context.WithTimeout(ctx, c.config.Timeout+fenceTimeout)
	defer cancel()
	reply, err := call(ctx, metapb.NewAttachmentsClient(conn.Client), name)
	switch {
	case status.Code(err) == codes.DeadlineExceeded:
		return views.Attachment{}, Errorf(Unavailable, "%s: %w", what, errNotFenced)
	case err != nil:
		return views.Attachment{}, c.Explain(what, err)
	}
	return here.attachment(reply), nil
}

func (m Host) attachment(in *metapb.VolumeAttachment) views.Attachment {
	a := views.NewAttachment(in)
	if a.Local = in.GetAttachment().GetHost().GetName() == m.Name; a.HostID != "" && m.ID != "" {
		a.Local = a.HostID == m.ID
	}
	return a
}

// Attachments lists the hosts that are attached to volumes or barred from them, by volume and host.
// An empty volume or host selects all.
func (c *Client) Attachments(ctx context.Context, volume, host string) ([]views.Attachment, error) {
	here, err := c.ThisHost()
	if err != nil {
		return nil, err
	}
	in, what := &metapb.ListAttachmentsRequest{Host: host}, "list attachments"
	if volume != "" {
		in.Path, what = NamespacePath(volume), volume
	}
	list := []views.Attachment{}
	err = c.do(ctx, what, func(ctx context.Context, conn *Conn) error {
		reply, err := metapb.NewAttachmentsClient(conn.Client).ListAttachments(ctx, in)
		list = append(list, views.Map(reply.GetAttachments(), here.attachment)...)
		return err
	})
	return list, err
}
