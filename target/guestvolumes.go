package target

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/google/uuid"

	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
	"pstorage/target/nbd"
	"pstorage/target/vhost"
	"pstorage/target/vhost/exports"
)

var (
	errNotForGuests = fmt.Errorf("%w: the volume's NBD exports do not allow Unix socket clients on this host; "+
		"add one with \"pstorage nbd export --to unix\"", vhost.ErrDenied)
	errIsLUN = fmt.Errorf("%w: the volume is a LUN of an iSCSI target", vhost.ErrDenied)
)

// GuestVolumes implements exports.Volumes. A guest has the access of an NBD client on a Unix socket
// of this host.
type GuestVolumes struct{ Rules *NBDExports }

// Identify implements exports.Volumes.
func (g GuestVolumes) Identify(ctx context.Context, name string) (ref exports.Ref, info block.VolumeInfo, err error) {
	v := g.Rules.Volumes
	readOnly, err := g.access(ctx, name)
	if err != nil {
		return ref, info, err
	}
	if info, err = v.Lookup(ctx, name); err != nil {
		return ref, info, err
	}
	ref, info.ReadOnly = exports.Ref{Name: name, ID: info.ID}, info.ReadOnly || readOnly
	if _, isDisk := v.diskNamed(name); isDisk {
		return ref, info, nil
	}
	path := "/" + name
	if s, ok, err := v.snapshotNamed(ctx, name); err != nil {
		return ref, info, err
	} else if ok {
		path, ref.Snapshot = s.path, s.name
	}
	_, f, err := v.describe(ctx, name, path)
	ref.UUID, _ = uuid.FromBytes(f.GetUuid()) // older metadata servers report none
	return ref, info, err
}

// Name implements exports.Volumes.
func (g GuestVolumes) Name(ctx context.Context, ref exports.Ref) (string, error) {
	name, err := g.locate(ctx, ref, ref.Snapshot)
	if err == nil && ref.Snapshot != "" {
		_, err = g.Rules.Volumes.Lookup(ctx, strings.TrimSuffix(name, ref.Snapshot)+ref.ID.String())
	}
	if err == nil {
		_, err = g.access(ctx, name)
	}
	return name, err
}

// locate returns the current name of the volume, followed by snapshot if ref is one.
func (g GuestVolumes) locate(ctx context.Context, ref exports.Ref, snapshot string) (string, error) {
	name := strings.TrimSuffix(ref.Name, "@"+ref.Snapshot)
	if ref.UUID != uuid.Nil {
		ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
		defer cancel()
		f, err := g.Rules.Volumes.meta.Lookup(ctx, &metapb.LookupRequest{Uuid: ref.UUID[:]})
		if err != nil {
			return "", explain(err)
		}
		name = strings.TrimPrefix(f.Path, "/")
	}
	if ref.Snapshot != "" {
		name += "@" + snapshot
	}
	return name, nil
}

// Open implements exports.Volumes.
func (g GuestVolumes) Open(ctx context.Context, ref exports.Ref, granted exports.Access) (block.Device, block.VolumeInfo, error) {
	name, err := g.locate(ctx, ref, ref.ID.String())
	if err != nil {
		return nil, block.VolumeInfo{}, err
	}
	d, info, err := g.open(ctx, name, ref.ID, granted)
	if errors.Is(err, block.ErrNotFound) {
		if now, again := g.locate(ctx, ref, ref.ID.String()); now != name && !errors.Is(again, block.ErrNotFound) {
			err = fmt.Errorf("%w: %s was renamed while it was being opened", ErrNotNow, name)
		}
	}
	return d, info, err
}

func (g GuestVolumes) open(ctx context.Context, name string, id uuid.UUID, granted exports.Access) (block.Device, block.VolumeInfo, error) {
	readOnly, err := g.access(ctx, name)
	if granted != exports.NoAccess && (readOnly || errors.Is(err, errNotForGuests)) {
		readOnly, err = granted == exports.ReadOnly, nil
	}
	if err != nil {
		return nil, block.VolumeInfo{}, err
	}
	d, info, err := openUnlessLUN(ctx, g.Rules.Volumes, name)
	if err != nil {
		return nil, info, err
	}
	if info.ID != id {
		return nil, block.VolumeInfo{}, errors.Join(block.ErrNotFound, d.Close())
	}
	info.ReadOnly = info.ReadOnly || readOnly
	return d, info, nil
}

// access applies the access rules of a volume, or of the volume of a snapshot.
func (g GuestVolumes) access(ctx context.Context, name string) (readOnly bool, err error) {
	x := g.Rules
	if err := hideLUN(ctx, x.Volumes, name); errors.Is(err, block.ErrNotFound) {
		return false, errIsLUN
	} else if err != nil {
		return false, err
	}
	records, err := x.records(ctx)
	if err != nil {
		return false, err
	}
	return GuestAccess(records, name, func(e *metapb.Export) bool { return x.servedHere(e) && x.followsHere(records, e) })
}

// GuestAccess returns the access that the NBD exports give a host's guests to a volume. Its only
// error is vhost.ErrDenied.
func GuestAccess(records []*metapb.Export, volume string, servedHere func(*metapb.Export) bool) (readOnly bool, err error) {
	restricted := false
	for _, e := range records {
		if !isOf(e, volume) {
			continue
		}
		local := len(e.Clients) == 0 || slices.ContainsFunc(e.Clients, func(who string) bool { return matchesClient(nbd.Client{}, who) })
		if restricted = true; local && servedHere(e) {
			if readOnly = true; !e.ReadOnly {
				return false, nil
			}
		}
	}
	if restricted && !readOnly {
		return false, errNotForGuests
	}
	return readOnly, nil
}
