package target

import (
	"context"
	"net/netip"
	"slices"
	"strings"

	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
	"pstorage/target/nbd"
)

// NBDExports is the catalog for NBD clients. It has the exports that the metadata servers have
// registered for this host and for the client and, unless Only is set, the volumes without an
// export. It asks the metadata servers each time: while they do not answer, no client can open
// anything.
type NBDExports struct {
	Volumes        *Volumes
	Host, HostName string // of this host
	HostID         string // identity of this host, which stays when the host is renamed; empty: it has none
	Only           bool

	moving *movingExports // says which exports with addresses of their own are served here; nil: none moves
}

// exportedVolume is the volume, or the snapshot, that the name of an export leads to.
type exportedVolume struct {
	volume   string // name in Volumes
	readOnly bool
	implicit bool // no export names it
}

// List implements block.Catalog.
func (x *NBDExports) List(ctx context.Context) ([]block.VolumeInfo, error) {
	return x.list(ctx, func(e *metapb.Export) bool { return x.admits(ctx, e) })
}

// Served lists the exports of this host, for any client.
func (x *NBDExports) Served(ctx context.Context) ([]block.VolumeInfo, error) {
	return x.list(ctx, x.servedHere)
}

func (x *NBDExports) list(ctx context.Context, shown func(*metapb.Export) bool) ([]block.VolumeInfo, error) {
	rules, err := x.Volumes.exportRules(ctx, true)
	if err != nil {
		return nil, err
	}
	records := rules.GetExports()
	volumes, err := x.Volumes.List(ctx)
	if err != nil {
		return nil, err
	}
	var out []block.VolumeInfo
	for _, e := range records {
		if !shown(e) || !x.followsHere(records, e) {
			continue
		}
		if info, err := x.describe(ctx, e, volumes); err == nil { // otherwise the volume is gone
			out = append(out, info)
		}
	}
	if !x.onlyExports(ctx, records) {
		for _, v := range volumes {
			if named(records, v.Name) == nil && !needsExport(rules, v.Name) {
				out = append(out, v)
			}
		}
	}
	slices.SortFunc(out, func(a, b block.VolumeInfo) int { return strings.Compare(a.Name, b.Name) })
	return out, nil
}

// describe describes an export. volumes are all volumes.
func (x *NBDExports) describe(ctx context.Context, e *metapb.Export, volumes []block.VolumeInfo) (block.VolumeInfo, error) {
	target := exportedVolumeOf(e)
	i := slices.IndexFunc(volumes, func(v block.VolumeInfo) bool { return v.Name == target.volume })
	if i >= 0 {
		return target.info(e.Name, volumes[i]), nil
	}
	info, err := x.Volumes.Lookup(ctx, target.volume)
	return target.info(e.Name, info), err
}

// Lookup describes an export without opening it.
func (x *NBDExports) Lookup(ctx context.Context, name string) (block.VolumeInfo, error) {
	t, err := x.resolve(ctx, name)
	if err == nil {
		err = hideLUN(ctx, x.Volumes, t.volume)
	}
	if err != nil {
		return block.VolumeInfo{}, err
	}
	info, err := x.Volumes.Lookup(ctx, t.volume)
	if err != nil {
		return block.VolumeInfo{}, err
	}
	return t.info(name, info), nil
}

// Open implements block.Catalog.
func (x *NBDExports) Open(ctx context.Context, name string) (block.Device, block.VolumeInfo, error) {
	t, err := x.resolve(ctx, name)
	if err != nil {
		return nil, block.VolumeInfo{}, err
	}
	d, info, err := openUnlessLUN(ctx, x.Volumes, t.volume)
	if err != nil {
		return nil, block.VolumeInfo{}, err
	}
	if u, ok := d.(*volumeHandle); ok && t.implicit {
		u.watchMask(info)
	}
	return d, t.info(name, info), nil
}

// Older implements block.Historian.
func (x *NBDExports) Older(ctx context.Context, name string) ([]block.State, error) {
	t, err := x.resolve(ctx, name)
	if err != nil {
		return nil, err
	}
	return x.Volumes.Older(ctx, t.volume)
}

// Since implements block.Historian.
func (x *NBDExports) Since(ctx context.Context, v block.VolumeInfo, older [16]byte) (block.Changes, error) {
	t, err := x.resolve(ctx, v.Name)
	if err != nil {
		return nil, err
	}
	v.Name = t.volume
	return x.Volumes.Since(ctx, v, older)
}

// resolve returns the volume that an export's name leads to, for the client in the context. Exports
// that are not for this client do not exist for it.
func (x *NBDExports) resolve(ctx context.Context, name string) (exportedVolume, error) {
	rules, err := x.Volumes.exportRules(ctx, mayBeInDisk(name))
	if err != nil {
		return exportedVolume{}, err
	}
	records := rules.GetExports()
	if e := named(records, name); e != nil {
		if !x.followsHere(records, e) {
			return exportedVolume{}, block.ErrNotFound
		}
		return x.admitted(ctx, e, exportedVolumeOf(e))
	}
	if at := strings.LastIndexByte(name, '@'); at > 0 { // a snapshot of an exported volume
		if e := named(records, name[:at]); e != nil && e.Snapshot == "" {
			return x.admitted(ctx, e, exportedVolume{volume: strings.TrimPrefix(e.Path, "/") + name[at:], readOnly: true})
		}
	}
	if x.onlyExports(ctx, records) || needsExport(rules, name) {
		return exportedVolume{}, block.ErrNotFound
	}
	return exportedVolume{volume: name, implicit: true}, x.Volumes.hideSnapshot(ctx, name)
}

// needsExport reports whether a volume or snapshot is served only through an export.
func needsExport(rules *metapb.ListExportsReply, name string) bool {
	return slices.ContainsFunc(rules.GetExports(), func(e *metapb.Export) bool { return isOf(e, name) }) || inMaskedDisk(rules, name)
}

// mayBeInDisk is false at the top level, because a ploop disk has a directory of its own.
func mayBeInDisk(name string) bool { return strings.Contains(name, "/") }

func inMaskedDisk(rules *metapb.ListExportsReply, name string) bool {
	return slices.ContainsFunc(rules.GetMaskedDisks(), func(disk string) bool { return isImageOf(disk, name) })
}

// onlyExports reports whether the client gets no volumes without an export. The address of an
// export is open to the network without --insecure-network, and must not lead to every volume.
func (x *NBDExports) onlyExports(ctx context.Context, records []*metapb.Export) bool {
	local := nbd.LocalAddress(ctx)
	return x.Only || local.IsValid() && slices.ContainsFunc(records, func(e *metapb.Export) bool {
		at, err := netip.ParseAddrPort(listenAddress(e))
		return err == nil && at == local && x.moving != nil && x.moving.decides()
	})
}

func (x *NBDExports) admitted(ctx context.Context, e *metapb.Export, t exportedVolume) (exportedVolume, error) {
	if !x.admits(ctx, e) {
		return exportedVolume{}, block.ErrNotFound
	}
	return t, nil
}

// records returns all registered exports.
func (x *NBDExports) records(ctx context.Context) ([]*metapb.Export, error) {
	rules, err := x.Volumes.exportRules(ctx, false)
	return rules.GetExports(), err
}

// exportRules returns the exports and, optionally, the masked ploop disks, for which the leader
// reads all targets.
func (v *Volumes) exportRules(ctx context.Context, withDisks bool) (*metapb.ListExportsReply, error) {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	reply, err := v.meta.ListExports(ctx, &metapb.ListExportsRequest{MaskedDisks: withDisks, KnowsMasks: true})
	return reply, explain(err)
}

func named(records []*metapb.Export, name string) *metapb.Export {
	for _, e := range records {
		if e.Name == name {
			return e
		}
	}
	return nil
}

func exportedVolumeOf(e *metapb.Export) exportedVolume {
	t := exportedVolume{volume: strings.TrimPrefix(e.Path, "/"), readOnly: e.ReadOnly}
	if e.Snapshot != "" {
		t.volume += "@" + e.Snapshot
	}
	return t
}

// info returns the description of a volume as that of the export.
func (t exportedVolume) info(name string, v block.VolumeInfo) block.VolumeInfo {
	v.Name, v.ReadOnly = name, v.ReadOnly || t.readOnly
	return v
}

// isOf reports whether the export is of this volume, or of the volume of this snapshot, or of the
// ploop disk that this volume is an image of. Such a volume, and its snapshots, are served only
// through the export.
func isOf(e *metapb.Export, name string) bool {
	if e.Snapshot != "" {
		return false
	}
	if isImageOf(e.Path, name) {
		return true
	}
	snapshot, ok := strings.CutPrefix(name, strings.TrimPrefix(e.Path, "/"))
	return ok && (snapshot == "" || snapshot[0] == '@')
}

// admits reports whether the export is for this host and for the client.
func (x *NBDExports) admits(ctx context.Context, e *metapb.Export) bool {
	c, ok := nbd.ClientOf(ctx)
	return x.servedHere(e) && (len(e.Clients) == 0 || ok && slices.ContainsFunc(e.Clients, func(who string) bool { return matchesClient(c, who) }))
}

// Reserves reports whether some exports are only for clients with certificates.
func (x *NBDExports) Reserves(ctx context.Context) bool {
	records, err := x.records(ctx)
	return err == nil && slices.ContainsFunc(records, func(e *metapb.Export) bool {
		return x.servedHere(e) && slices.ContainsFunc(e.Clients, func(who string) bool { return strings.HasPrefix(who, "cert:") })
	})
}

func (x *NBDExports) servedHere(e *metapb.Export) bool {
	if e.Address != "" && x.moving != nil && x.moving.decides() {
		return x.moving.serves(e.Name)
	}
	return len(e.Hosts) == 0 || slices.Contains(e.Hosts, x.Host) || slices.Contains(e.Hosts, x.HostName) || x.HostID != "" && slices.Contains(e.Hosts, x.HostID)
}

// followsHere reports false for an export without an address whose volume moves with another
// export, unless that one is served here. A client of it would lock out the node that has the
// volume.
func (x *NBDExports) followsHere(records []*metapb.Export, e *metapb.Export) bool {
	if e.Address != "" || e.Snapshot != "" || x.moving == nil || !x.moving.decides() {
		return true
	}
	moves := false
	for _, other := range records {
		if other.Address != "" && other.Snapshot == "" && other.Path == e.Path {
			if moves = true; x.moving.admitFollower(other.Name, e.Name) {
				return true
			}
		}
	}
	return !moves
}

// matchesClient reports whether an export's entry who stands for the client: a certificate, "unix",
// an address or a network.
func matchesClient(c nbd.Client, who string) bool {
	if name, ok := strings.CutPrefix(who, "cert:"); ok {
		return name != "" && c.Certificate == name
	}
	if !c.Address.IsValid() {
		return who == "unix"
	}
	if within, err := netip.ParsePrefix(who); err == nil {
		return within.Contains(c.Address.WithZone(""))
	}
	address, err := netip.ParseAddr(who)
	return err == nil && address.Unmap() == c.Address.WithZone("")
}

var _ block.Historian = (*NBDExports)(nil)
