package admin

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/google/uuid"

	"pstorage/blockstore"
	"pstorage/blockstore/files"
	"pstorage/internal/claim"
	"pstorage/meta/metapb"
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

// CheckRollback fails if a LUN shows the current state of a disk, and an initiator that has used it
// is still logged in.
func (d *PloopDisks) CheckRollback(ctx context.Context, disk string) error {
	return d.eachLUN(ctx, disk, func(target string, l *targetpb.Lun) error {
		user, err := d.userOf(ctx, target, l)
		if user != "" {
			return Errorf(Refused, "cannot roll back %s: the %w as LUN %d of target %s by initiator %s; "+
				`log it out, or remove the LUN with "pstorage iscsi lun-del", which keeps the disk, and add it again after the rollback`,
				disk, ploopimage.ErrBusy, l.GetNumber(), target, user)
		}
		return err
	})
}

// userOf returns such an initiator, if any. One that a front end up to 0.5 has recorded counts
// until it logs out, because it has no claim to invalidate.
func (d *PloopDisks) userOf(ctx context.Context, target string, l *targetpb.Lun) (string, error) {
	r, err := callTargets(ctx, d.admin, "target "+target, targetpb.TargetsClient.LoadReservations, &targetpb.LoadReservationsRequest{File: l.GetFile()})
	if err != nil {
		return "", err
	}
	if ports := r.GetKnown().GetPorts(); len(ports) > 0 {
		return claim.Initiator(ports[0]), nil
	}
	claims, err := findClaims(ctx, d.admin, lunClaims(target, l), false)
	if len(claims) == 0 {
		return "", err
	}
	t, _, err := d.admin.findTarget(ctx, "target", target, true)
	for _, s := range t.GetSessions() {
		if slices.ContainsFunc(claims, func(c *metapb.Claim) bool { return claim.Initiator(c.Client) == s.GetInitiator() }) {
			return s.GetInitiator(), nil
		}
	}
	return "", err
}

// PrepareRollback is CheckRollback, and then invalidates the claims to the disk's LUNs and names
// all clients with claims. A LUN is identified by its own volume, which the rollback leaves alone.
// The caller holds the disk's lock, which keeps front ends from opening it before the rollback is
// complete. With ClearingClaims, it clears the claims instead.
func (d *PloopDisks) PrepareRollback(ctx context.Context, disk string) error {
	r := volumeClaims(NamespacePath(disk))
	err := d.CheckRollback(ctx, disk)
	if err == nil {
		err = d.eachLUN(ctx, disk, func(target string, l *targetpb.Lun) error {
			r.Names = append(r.Names, claim.LUN(target, l.GetNumber()))
			return nil
		})
	}
	if err != nil {
		return err
	}
	all, err := findClaims(ctx, d.admin, r, false)
	if err != nil {
		return err
	}
	if isClearingClaims(ctx) {
		stale, err := findClaims(ctx, d.admin, r, true)
		if all = append(all, stale...); err == nil {
			err = clearClaims(ctx, d.admin, all)
		}
		if err == nil {
			reportCleared(d.admin, all)
		}
		return err
	}
	for _, c := range all {
		b := &metapb.NbdBinding{Export: c.Name, Client: c.Client, Volume: claim.Unknown, Owner: c.Owner, Invalidate: true}
		_, err := callMeta(ctx, d.admin, metapb.MetaClient.BindNbdClient, b)
		if err != nil && claim.ParseName(c.Name).Target != "" { // other front ends count the rollbacks of the disk
			return d.admin.Explain("invalidate the claims to "+disk, err)
		}
	}
	warnOfClaims(d.admin, all)
	return nil
}

// eachLUN calls f for the LUNs that show the current state of a disk, until it fails.
func (d *PloopDisks) eachLUN(ctx context.Context, disk string, f func(target string, l *targetpb.Lun) error) error {
	reply, err := callTargets(ctx, d.admin, "list targets", targetpb.TargetsClient.ListTargets, &targetpb.ListTargetsRequest{})
	for _, t := range reply.GetTargets() {
		for _, l := range t.GetLuns() {
			if err == nil && l.GetDisk() == NamespacePath(disk) {
				err = f(t.GetName(), l)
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
