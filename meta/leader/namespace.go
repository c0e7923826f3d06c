package leader

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"strings"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/activity"
)

// Create makes a file or directory.
func (l *Leader) Create(ctx context.Context, in *metapb.CreateRequest) (*metapb.FileInfo, error) {
	if err := newVolume(in.Path); err != nil && !in.Directory {
		return nil, Status(err)
	}
	if err := l.allowReplicas(in.Attributes); err != nil {
		return nil, Status(err)
	}
	if err := (encodingCheck{l, in.Path, in.Attributes, nil, false}).run(in.Check); err != nil {
		return nil, err
	}
	creation := creationOf(in.Uuid, in)
	if creation != nil {
		creation.Serial = in.Serial
	}
	c := &fsmpb.CreateNode{Path: in.Path, Directory: in.Directory, Size: in.Size, Attributes: fsm.AttributesIn(in.Attributes), Created: unixNow(),
		Incoming: incomingIn(in.Incoming), Creation: creation, Labels: in.Labels, File: in.File}
	f, err := propose[*fsm.File](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_Create{Create: c}})
	if err != nil {
		return nil, Status(err)
	}
	return info(f), nil
}

// newVolume refuses a name for a volume that could be a snapshot's: front ends and backups would
// use the volume in place of the snapshot. Volumes that have such a name already keep it.
func newVolume(name string) error {
	if strings.ContainsRune(path.Base(name), '@') {
		return invalid("%s: a volume name cannot contain @, which introduces a snapshot name", name)
	}
	return nil
}

// SetIncoming closes a file to all clients but an import, or notes how far the import has come.
func (l *Leader) SetIncoming(ctx context.Context, in *metapb.SetIncomingRequest) (*metapb.FileInfo, error) {
	if err := checkClient(in.Client); err != nil {
		return nil, Status(err)
	}
	f, err := propose[*fsm.File](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_SetIncoming{SetIncoming: &fsmpb.SetIncoming{
		File: in.File, Epoch: in.Epoch, Client: in.Client.Id, Incoming: incomingIn(in.Incoming)}}})
	if err != nil {
		return nil, Status(err)
	}
	return info(f), nil
}

// Remove deletes a file or an empty directory. While a client has a live lease on the file, this
// needs force. No client can get the lease meanwhile.
func (l *Leader) Remove(ctx context.Context, in *metapb.RemoveRequest) (*metapb.RemoveReply, error) {
	look := func() (f *fsm.File, err error) {
		err = l.View(func(v *fsm.View) (err error) { f, err = v.Lookup(in.Path); return err })
		if err == nil && in.Identity != 0 && in.Identity != f.Identity() {
			err = fmt.Errorf("%s was replaced by another volume: %w", f.Path, fsm.ErrNotFound)
		}
		return f, err
	}
	f, err := look()
	if err == nil && !in.Force && !f.Node.Directory {
		err = l.checkLUNDisks(nil, f)
	}
	if err == nil && !in.Force && l.recall(ctx, f) {
		f, err = look()
	}
	if err != nil {
		return nil, Status(err)
	}
	c := &fsmpb.RemoveNode{Path: in.Path, Epoch: f.Node.Epoch, Force: in.Force,
		Deferred: deferredAt(in.Defer || in.KeepSnapshots), KeepSnapshots: in.KeepSnapshots}
	if err := l.checkDeferral(f, c); err != nil {
		return nil, snapshotStatus(err)
	}
	if !in.Force {
		unblock, err := l.opens.beginRemoval(ctx, f, nil)
		if err != nil {
			return nil, Status(err)
		}
		defer unblock()
	}
	end, err := l.Removing(f, func(*fsmpb.Holder) bool { return in.Force })
	if err != nil {
		return nil, Status(err)
	}
	_, err = l.consensus.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_Remove{Remove: c}})
	end(err == nil)
	if err != nil {
		return nil, Status(err)
	}
	return &metapb.RemoveReply{}, nil
}

// Removing decides that a file, as the caller has read it, may be deleted: it has no live lease, or
// givesWay accepts the holder. The caller must call end afterwards, and say whether the file is
// gone; until then no client can renew the lease. The log entry has to check the file's epoch, in
// case a client has opened the file since it was read.
func (l *Leader) Removing(f *fsm.File, givesWay func(*fsmpb.Holder) bool) (end func(gone bool), err error) {
	h := f.Node.Holder
	if h != nil {
		if left := l.leases.beginGrant(f.ID, f.Node, yields(h) || givesWay(h)); left > 0 {
			return nil, fmt.Errorf("%s: %w on %s; close it there, or try again in %v if that client has died", f.Path, fsm.ErrInUse,
				cmp.Or(h.Host, activity.ClientName(h.Id)), left.Truncate(time.Second)+time.Second)
		}
	}
	return func(gone bool) {
		if h != nil {
			l.leases.endGrant(f.ID, false)
		}
		if gone {
			l.forgetLease(f.ID)
			l.partlyReconciled.forget(f.ID)
			l.recovery.Kick()
			l.reclaim()
		}
	}, nil
}

// Lookup describes one file or directory.
func (l *Leader) Lookup(_ context.Context, in *metapb.LookupRequest) (out *metapb.FileInfo, err error) {
	err = l.View(func(v *fsm.View) error {
		var f *fsm.File
		switch {
		case len(in.Uuid) > 0:
			f, err = v.ByUUID(in.Uuid)
		case in.Id != 0:
			f, err = v.File(in.Id)
		default:
			f, err = v.Lookup(in.Path)
		}
		if err != nil {
			return err
		}
		out = l.dated(l.infoNow(v, f, l.monitor.Degradations(v)[f.ID]))
		return nil
	})
	return out, Status(err)
}

// SetAttributes changes the attributes that a file or directory has of its own.
func (l *Leader) SetAttributes(ctx context.Context, in *metapb.SetAttributesRequest) (*metapb.FileInfo, error) {
	if err := l.allowReplicas(in.Attributes); err != nil {
		return nil, Status(err)
	}
	if err := (encodingCheck{l, in.Path, in.Attributes, in.Inherit, in.Recursive}).run(in.Check); err != nil {
		return nil, err
	}
	f, err := propose[*fsm.File](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_SetAttributes{SetAttributes: &fsmpb.SetAttributes{
		Path: in.Path, Attributes: fsm.AttributesIn(in.Attributes), Inherit: in.Inherit}}})
	if err != nil {
		return nil, Status(err)
	}
	l.rescan()
	return info(f), nil
}

// Resize grows a file.
func (l *Leader) Resize(ctx context.Context, in *metapb.ResizeRequest) (*metapb.FileInfo, error) {
	f, err := propose[*fsm.File](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_Resize{Resize: &fsmpb.Resize{Path: in.Path, Size: in.Size}}})
	if err != nil {
		return nil, Status(err)
	}
	return info(f), nil
}

// SetQuota limits the sizes of all volumes below a folder together.
func (l *Leader) SetQuota(ctx context.Context, in *metapb.SetQuotaRequest) (*metapb.FileInfo, error) {
	f, err := propose[*fsm.File](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_SetQuota{SetQuota: &fsmpb.SetQuota{Path: in.Path, Limit: in.Limit}}})
	if err != nil {
		return nil, Status(err)
	}
	return info(f), nil
}

// checkClient checks how a client names itself.
func checkClient(c *metapb.Client) error {
	if len(c.GetId()) != fsm.ClientIDSize || len(c.GetHost()) > fsm.MaxHost {
		return invalid("client %x on %.60q", c.GetId(), c.GetHost())
	}
	return nil
}
