package admin

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/google/uuid"

	"pstorage/blockstore"
	"pstorage/blockstore/files"
	"pstorage/meta/targetpb"
	"pstorage/ploop"
	"pstorage/ploop/descriptor"
	ploopimage "pstorage/ploop/image"
	"pstorage/ploop/namespace"
)

// ploopSpaceTimeout lets writes to a ploop disk wait for free space without limit.
const ploopSpaceTimeout = 100 * 365 * 24 * time.Hour

// PloopDisks are the ploop disks in a cluster's namespace.
type PloopDisks struct {
	*namespace.Disks
	admin *Client
	names *files.Client
	store *blockstore.Client
}

// OpenPloopDisks gives access to the cluster's ploop disks. The caller closes the result.
func (c *Client) OpenPloopDisks() (*PloopDisks, error) {
	conn, err := c.Conn()
	if err != nil {
		return nil, err
	}
	meta, ok := conn.Meta.(files.Meta)
	if !ok {
		return nil, errors.New("the metadata servers run a version without file support; upgrade them")
	}
	identity := blockstore.Identity{ID: uuid.New(), Incarnation: 1}
	store, err := c.BlockClientAs(identity)
	if err != nil {
		return nil, err
	}
	names := files.NewClient(files.Config{Meta: meta, Store: store, Identity: identity, RoomWait: ploopSpaceTimeout, Logger: c.config.Logger})
	return &PloopDisks{namespace.New(names), c, names, store}, nil
}

// CheckRollback fails if a LUN shows the current state of a disk, even on a stopped target. The
// LUN is identified by its own volume, which a rollback leaves alone, so its initiators would write
// stale caches to the disk. A new LUN blocks them. The caller holds the disk's lock, which keeps
// such a LUN from opening the disk before the rollback is complete.
func (d *PloopDisks) CheckRollback(ctx context.Context, disk string) error {
	reply, err := callTargets(ctx, d.admin, "list targets", targetpb.TargetsClient.ListTargets, &targetpb.ListTargetsRequest{})
	for _, t := range reply.GetTargets() {
		for _, l := range t.GetLuns() {
			if l.GetDisk() == NamespacePath(disk) {
				return Errorf(Refused, "cannot roll back %s: the %w as LUN %d of target %s, whose initiators would not notice the rollback; "+
					`remove the LUN with "pstorage iscsi lun-del", which keeps the disk, and add it again after the rollback`,
					disk, ploopimage.ErrBusy, l.GetNumber(), t.GetName())
			}
		}
	}
	return err
}

// Close closes all disks. It does nothing if d is nil.
func (d *PloopDisks) Close() error {
	if d == nil {
		return nil
	}
	return errors.Join(d.names.Close(), d.store.Close())
}

// ploopError gives an error of a ploop disk its code.
func ploopError(err error) error {
	switch {
	case errors.Is(err, fs.ErrExist):
		return &Error{Exists, err}
	case errors.Is(err, ploopimage.ErrBusy):
		return &Error{Refused, err}
	case errors.Is(err, ploop.ErrNoSnapshot), errors.Is(err, fs.ErrNotExist):
		return &Error{NotFound, err}
	case errors.Is(err, descriptor.ErrInvalid), errors.Is(err, ploopimage.ErrDamaged):
		return &Error{Damaged, err}
	}
	return err
}
