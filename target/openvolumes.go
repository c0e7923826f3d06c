package target

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
	"pstorage/target/iscsi"
)

// openVolumes is the catalog of the volumes that are iSCSI targets by themselves. Any initiator may
// log in to those, so it leaves out the volumes, and their snapshots, that exports restrict. It
// also leaves out a volume whose iSCSI name is that of a registered target: initiators would take
// the two for one disk. While the metadata servers do not answer, nothing is served.
type openVolumes struct {
	topLevel
	exports  *NBDExports            // nil: there are none
	registry targetpb.TargetsClient // nil: no targets are registered
}

// records returns the registered exports.
func (o openVolumes) records(ctx context.Context) ([]*metapb.Export, error) {
	if o.exports == nil {
		return nil, nil
	}
	return o.exports.records(ctx)
}

// registered returns the names of the registered targets: all of them, or the one with this name.
func (o openVolumes) registered(ctx context.Context, name string) (map[string]bool, error) {
	if o.registry == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	reply, err := o.registry.ListTargets(ctx, &targetpb.ListTargetsRequest{Name: name, KnowsMasks: true})
	if code := status.Code(err); name != "" && (code == codes.NotFound || code == codes.InvalidArgument) {
		return nil, nil
	}
	names := map[string]bool{}
	for _, t := range reply.GetTargets() {
		names[t.GetName()] = true
	}
	return names, explain(err)
}

// excluded returns a function that reports whether a volume is left out. It knows the registered
// target with this name; empty: all of them.
func (o openVolumes) excluded(ctx context.Context, target string) (func(volume string) bool, error) {
	records, err := o.records(ctx)
	if err != nil {
		return nil, err
	}
	taken, err := o.registered(ctx, target)
	return func(volume string) bool { return taken[targetOf(volume)] || o.restricted(records, volume) }, err
}

// targetOf returns the iSCSI name of a volume or a snapshot.
func targetOf(volume string) string { return iscsi.TargetName(strings.Replace(volume, "@", ":", 1)) }

func (o openVolumes) restricted(records []*metapb.Export, volume string) bool {
	var exports []*metapb.Export
	for _, e := range records {
		if isOf(e, volume) {
			exports = append(exports, e)
		}
	}
	return Restricted(exports, o.exports.servedHere)
}

// Restricted reports whether a volume's NBD exports keep a host from serving it over iSCSI: there
// are some, and none lets every client of that host write to it. A volume that moves with an export
// is restricted too, because an initiator would keep it on one host.
func Restricted(exports []*metapb.Export, servedHere func(*metapb.Export) bool) bool {
	moves := func(e *metapb.Export) bool { return e.Address != "" }
	open := func(e *metapb.Export) bool { return len(e.Clients) == 0 && !e.ReadOnly && servedHere(e) }
	return slices.ContainsFunc(exports, moves) || len(exports) > 0 && !slices.ContainsFunc(exports, open)
}

func (o openVolumes) check(ctx context.Context, name string) error {
	excluded, err := o.excluded(ctx, targetOf(name))
	if err == nil && excluded(name) {
		return block.ErrNotFound
	}
	if v, ok := o.Catalog.(*Volumes); ok && err == nil {
		return v.hideSnapshot(ctx, name)
	}
	return err
}

// List implements block.Catalog.
func (o openVolumes) List(ctx context.Context) ([]block.VolumeInfo, error) {
	excluded, err := o.excluded(ctx, "")
	if err != nil {
		return nil, err
	}
	all, err := o.topLevel.List(ctx)
	return slices.DeleteFunc(all, func(v block.VolumeInfo) bool { return excluded(v.Name) }), err
}

// Lookup describes a volume, or a snapshot, without opening it.
func (o openVolumes) Lookup(ctx context.Context, name string) (block.VolumeInfo, error) {
	if err := o.check(ctx, name); err != nil {
		return block.VolumeInfo{}, err
	}
	if err := hideLUN(ctx, o.Catalog, name); err != nil {
		return block.VolumeInfo{}, err
	}
	return o.topLevel.Lookup(ctx, name)
}

// Open implements block.Catalog.
func (o openVolumes) Open(ctx context.Context, name string) (block.Device, block.VolumeInfo, error) {
	if err := o.check(ctx, name); err != nil {
		return nil, block.VolumeInfo{}, err
	}
	if strings.Contains(name, "/") {
		return nil, block.VolumeInfo{}, block.ErrNotFound
	}
	d, info, err := openUnlessLUN(ctx, o.Catalog, name)
	if u, ok := d.(*volumeHandle); ok {
		u.watchMask(info)
	}
	return d, info, err
}
