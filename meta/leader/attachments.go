package leader

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/requestid"
)

// unusedTimeout is how long a change of the attachments waits for a host to close an unused volume.
const unusedTimeout = 5 * time.Second

// AttachVolume allows a host to serve a volume. Repeating it changes nothing.
func (l *Leader) AttachVolume(ctx context.Context, in *metapb.AttachVolumeRequest) (*metapb.VolumeAttachment, error) {
	f, host, err := l.volumeAndHost(in.Path, in.Host)
	if err == nil {
		err = l.View(func(v *fsm.View) error { return checkAttachable(v, f, host, in.ReadOnly) })
	}
	if err == nil {
		err = checkLiftFence(ctx, f, host) // before other hosts are detached in its favor
	}
	if err == nil && in.FenceDead {
		err = l.detachDead(ctx, f, host)
	}
	if err == nil {
		f, err = l.attachHost(ctx, f.ID, host, in.ReadOnly, in.Exclusive)
	}
	if err != nil {
		return nil, Status(err)
	}
	return l.describeAttachment(f, recordOf(f, host)), nil
}

func checkAttachable(v *fsm.View, f *fsm.File, host *fsmpb.Attachment, readOnly bool) error {
	switch a := recordOf(f, host); {
	case v.MovesByItself(f):
		return movesByItself(f)
	case isAttached(a) && a.ReadOnly != readOnly:
		return refusef("%s is attached to host %s %s; detach it first", f.Path, labelOf(a), modeOf(a))
	}
	return nil
}

// checkLiftFence fails if a tenant would readmit a host that the administrator has fenced. The
// host's old guest may still be running.
func checkLiftFence(ctx context.Context, f *fsm.File, host *fsmpb.Attachment) error {
	if a := recordOf(f, host); a.GetAdminFence() && requestid.IncomingTenant(ctx) != "" {
		return fsm.ForbidTenant("cannot readmit host %s to %s, because the administrator has fenced it; ask the administrator to attach it",
			labelOf(a), f.Path[1:])
	}
	return nil
}

func movesByItself(f *fsm.File) error {
	if f.Node.Target != "" {
		return refusef("%s is a LUN of target %s; move the target, or change its initiators", f.Path, f.Node.Target)
	}
	return refusef("%s belongs to an HA resource; move the resource instead", f.Path)
}

func modeOf(a *fsmpb.Attachment) string {
	if a.ReadOnly {
		return "read-only"
	}
	return "for reading and writing"
}

func refusef(format string, args ...any) error {
	return status.Errorf(codes.FailedPrecondition, format, args...)
}

// attachHost commits the attachment once it contradicts no current use of the volume.
func (l *Leader) attachHost(ctx context.Context, id uint64, host *fsmpb.Attachment, readOnly, exclusive bool) (*fsm.File, error) {
	f, err := l.awaitUnused(ctx, id, func(f *fsm.File, user hostKey) error {
		switch own := fsm.IsHost(host, user.name, user.id); {
		case isAttached(recordOf(f, host)):
		case own && readOnly:
			return refusef("host %s has %s open for writing; disconnect its clients first", l.hosts.label(user), f.Path)
		case !own && !f.Serving.MultiAttach && fsm.AttachmentOf(f.Node, user.name, user.id) == nil:
			return refusef("host %s has %s open without an attachment; attach or detach that host first", l.hosts.label(user), f.Path)
		}
		return nil
	})
	if err == nil && exclusive {
		err = checkExclusive(f, host) // setAttachment fails if another host is attached after this
	}
	if err != nil {
		return nil, err
	}
	if isAttached(recordOf(f, host)) {
		return f, errors.Join(l.View(func(v *fsm.View) error { return checkAttachable(v, f, host, readOnly) }), l.Verify(ctx))
	}
	a := inState(host, fsmpb.Attachment_ATTACHED)
	a.ReadOnly = readOnly
	return l.setAttachment(ctx, f, a, false)
}

// checkExclusive fails if a write of another host with a record can still take effect.
func checkExclusive(f *fsm.File, host *fsmpb.Attachment) error {
	for _, a := range f.Node.Attachments.GetHosts() {
		if a != recordOf(f, host) && a.State != fsmpb.Attachment_DETACHED {
			return refusef("%s is still attached to host %s", f.Path, labelOf(a))
		}
	}
	return nil
}

func isAttached(a *fsmpb.Attachment) bool { return a != nil && a.State == fsmpb.Attachment_ATTACHED }

func recordOf(f *fsm.File, host *fsmpb.Attachment) *fsmpb.Attachment {
	return fsm.AttachmentOf(f.Node, host.Host, host.HostId)
}

// setAttachment commits a record, unless the attachments or the lease have changed since f was
// read.
func (l *Leader) setAttachment(ctx context.Context, f *fsm.File, a *fsmpb.Attachment, forget bool) (*fsm.File, error) {
	if forget || isAttached(a) {
		if err := checkLiftFence(ctx, f, a); err != nil {
			return nil, err
		}
	}
	a.Changed = unixNow()
	c := &fsmpb.SetAttachment{File: f.ID, Revision: f.Node.Attachments.GetRevision(), Epoch: f.Node.Epoch, Attachment: a, Forget: forget}
	return propose[*fsm.File](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_SetAttachment{SetAttachment: c}})
}

// awaitUnused returns the volume once objects returns nil for every host that has it open. It asks
// the holder to close the volume if that has no users.
func (l *Leader) awaitUnused(ctx context.Context, id uint64, objects func(*fsm.File, hostKey) error) (*fsm.File, error) {
	deadline := time.Now().Add(unusedTimeout)
	for nudged := uint64(0); ; {
		f, err := l.currentState(id)
		if err != nil {
			return nil, err
		}
		if f.Node.Holder != nil && time.Since(l.leases.since) < forwarderTimeout {
			err = ErrNotYet // some forwarders may not have found this leader yet
		}
		for _, user := range l.usersOf(f) {
			err = cmp.Or(objects(f, user), err)
		}
		if err == nil || time.Now().After(deadline) {
			return f, err
		}
		if nudged != f.Node.Epoch {
			nudged = f.Node.Epoch
			l.nudge(f)
		}
		if err := retry.Sleep(ctx, recallLook); err != nil {
			return nil, err
		}
	}
}

// usersOf returns the hosts that have a volume open: the holder's, and those that forward to it.
func (l *Leader) usersOf(f *fsm.File) []hostKey {
	users := l.sharing.forwardersOf(f.ID)
	if h := f.Node.Holder; !l.LeaseOver(f.ID, f.Node) && !h.Revoked {
		users = append(users, hostKey{h.Host, h.HostId})
	}
	return users
}

// currentState returns the file that has a volume's name, which a rollback passes on.
func (l *Leader) currentState(id uint64) (f *fsm.File, err error) {
	err = l.View(func(v *fsm.View) error {
		f, err = v.File(cmp.Or(v.Node(id).GetReplacedBy(), id))
		return err
	})
	return f, err
}

// volumeAndHost looks up the arguments of a request. Of the host's record, only the names and the
// ID are meaningful.
func (l *Leader) volumeAndHost(path string, name *metapb.HostName) (f *fsm.File, host *fsmpb.Attachment, err error) {
	err = l.View(func(v *fsm.View) error {
		if f, err = v.Lookup(path); err != nil {
			return err
		}
		if f.Node.Directory || f.Node.Link != "" || f.Node.Small != 0 {
			return invalid("%s is not a volume", f.Path)
		}
		host, err = l.findHost(v, f, name)
		return err
	})
	return f, host, err
}

// ListAttachments lists the records of one volume or of all, by volume and host.
func (l *Leader) ListAttachments(ctx context.Context, in *metapb.ListAttachmentsRequest) (*metapb.ListAttachmentsReply, error) {
	var files []*fsm.File
	err := l.View(func(v *fsm.View) error {
		if in.Path != "" {
			f, err := v.Lookup(in.Path)
			files = append(files, f)
			return err
		}
		for id := range v.IDs(fsm.Attached) {
			if f, err := v.File(id); err == nil {
				files = append(files, f)
			}
		}
		return nil
	})
	if err = cmp.Or(err, l.Verify(ctx)); err != nil {
		return nil, Status(err)
	}
	out := &metapb.ListAttachmentsReply{}
	for _, f := range files {
		for _, a := range f.Node.Attachments.GetHosts() {
			if in.Host == "" || hasName(a, in.Host) {
				out.Attachments = append(out.Attachments, l.describeAttachment(f, a))
			}
		}
	}
	slices.SortFunc(out.Attachments, func(a, b *metapb.VolumeAttachment) int {
		return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.Attachment.Host.Shown, b.Attachment.Host.Shown))
	})
	return out, nil
}

func (l *Leader) describeAttachment(f *fsm.File, a *fsmpb.Attachment) *metapb.VolumeAttachment {
	h := f.Node.Holder
	out := &metapb.VolumeAttachment{Path: f.Path, Attachment: attachmentOut(a)}
	if isAttached(a) {
		out.Holder = !l.LeaseOver(f.ID, f.Node) && fsm.IsHost(a, h.Host, h.HostId)
		out.Forwarding = !out.Holder && slices.ContainsFunc(l.sharing.forwardersOf(f.ID), func(u hostKey) bool { return fsm.IsHost(a, u.name, u.id) })
	}
	return out
}

func attachmentOut(a *fsmpb.Attachment) *metapb.Attachment {
	return &metapb.Attachment{Host: &metapb.HostName{Name: a.Host, Id: a.HostId, Shown: labelOf(a)}, State: metapb.Attachment_State(a.State),
		ReadOnly: a.ReadOnly, Fenced: a.Fenced, ChangedUnix: a.Changed}
}

func sharingOut(all *fsmpb.Attachments) *metapb.Sharing {
	if all == nil {
		return nil
	}
	out := &metapb.Sharing{Revision: all.Revision}
	for _, a := range all.Hosts {
		out.Attachments = append(out.Attachments, attachmentOut(a))
	}
	return out
}
