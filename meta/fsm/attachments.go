package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"pstorage/meta/fsm/fsmpb"
)

const (
	// attachmentLevel: volumes have attachments (SetAttachment, Holder.host_id).
	attachmentLevel = 12
	// AdminFenceLevel: a record shows that the administrator has fenced its host.
	AdminFenceLevel = 14
	// MaxAttachments is the maximum number of hosts on record at one volume, detached ones included.
	MaxAttachments = maxHosts
)

// IsHost reports whether a record is that of a host. IDs survive a rename, so they decide unless
// one is missing, as with older clients.
func IsHost(a *fsmpb.Attachment, name, id string) bool {
	if a.HostId != "" && id != "" {
		return a.HostId == id
	}
	return a.Host == name
}

// AttachmentOf returns a host's record at a volume, or nil if it has none.
func AttachmentOf(n *fsmpb.Node, name, id string) *fsmpb.Attachment {
	for _, a := range n.Attachments.GetHosts() {
		if IsHost(a, name, id) {
			return a
		}
	}
	return nil
}

// MovesByItself reports whether an iSCSI target or high availability decides which host serves a
// volume.
func (v *View) MovesByItself(f *File) bool {
	return f.Node.Target != "" || len(resourceTable{v.txn}.volumeOwners()[f.Path]) > 0
}

// setAttachment stores or deletes a host's record. A detachment revokes the lease if that host
// holds it (R19revoke).
func (tx *txn) setAttachment(c *fsmpb.SetAttachment) (*File, error) {
	n, err := tx.namedNode(c.File)
	if err != nil {
		return nil, err
	}
	a := c.Attachment
	if a.GetHost() == "" || max(len(a.Host), len(a.HostId), len(a.Shown)) > MaxHost {
		return nil, fmt.Errorf("host %q: %w", shorten(a.GetHost()), ErrInvalid)
	}
	if n.Attachments.GetRevision() != c.Revision || n.Epoch != c.Epoch {
		return nil, fmt.Errorf("%s: %w", tx.pathOf(c.File), ErrConflict)
	}
	next := &fsmpb.Attachment{Host: a.Host, HostId: a.HostId, Shown: a.Shown, State: a.State, ReadOnly: a.ReadOnly, Changed: a.Changed}
	old := AttachmentOf(n, a.Host, a.HostId)
	hosts := slices.DeleteFunc(slices.Clone(n.Attachments.GetHosts()), func(h *fsmpb.Attachment) bool { return h == old })
	if !c.Forget {
		hosts = append(hosts, next)
	}
	if len(hosts) > MaxAttachments {
		return nil, fmt.Errorf("%s has records of %d hosts, which is the maximum; delete some with detach --forget: %w",
			tx.pathOf(c.File), MaxAttachments, ErrInvalid)
	}
	next.Fenced = old.GetFenced()
	next.AdminFence = a.State != fsmpb.Attachment_ATTACHED && (a.AdminFence || old.GetAdminFence())
	if a.State == fsmpb.Attachment_DETACHING {
		next.Fenced = c.Revision + 1
		if h := n.Holder; h != nil && IsHost(a, h.Host, h.HostId) {
			h.Revoked = true
		}
	}
	n.Attachments = &fsmpb.Attachments{Revision: c.Revision + 1, Hosts: hosts}
	tx.putNode(c.File, n)
	return tx.file(c.File, n), nil
}

// attachedError explains how to remove the records of hosts that keep a volume from becoming a LUN.
func attachedError(path string, records []*fsmpb.Attachment) error {
	for _, a := range records {
		if a.State == fsmpb.Attachment_ATTACHED {
			return fmt.Errorf("%s is %w: it is attached to host %s; stop using it there, then run detach --forget", path, ErrInUse, cmp.Or(a.Shown, a.Host))
		}
	}
	return fmt.Errorf("%s is %w: it has a record of the detached host %s; delete the record with detach --forget",
		path, ErrInUse, cmp.Or(records[0].Shown, records[0].Host))
}
