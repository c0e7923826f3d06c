package backupops

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"path"
	"slices"

	"github.com/google/uuid"

	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/internal/wwid"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
)

// Origin is what all backups of a run record about their cluster.
type Origin struct {
	Cluster    string // its name
	ClusterID  uuid.UUID
	Schedule   string // that makes the backups; empty: none
	ScheduleID uint64
	Extra      []string         // the volumes and directories that the schedule has already backed up in this period
	Exports    []*metapb.Export // of all volumes
}

// describer collects the metadata of the backups of one run.
type describer struct {
	c           Cluster
	cluster     uuid.UUID
	common      Metadata
	extra       []string
	exports     []*metapb.Export
	directories map[string]DirectoryRecord // by path
	targets     map[string]*TargetRecord   // by IQN
}

func newDescriber(c Cluster, o Origin) *describer {
	common := Metadata{Version: metadataVersion, Cluster: o.Cluster, ClusterID: hex.EncodeToString(o.ClusterID[:]), Schedule: o.Schedule, ScheduleID: o.ScheduleID}
	return &describer{c, o.ClusterID, common, o.Extra, o.Exports, map[string]DirectoryRecord{}, map[string]*TargetRecord{}}
}

// note remembers captured directories, which may be gone by the time of their files' backups.
func (d *describer) note(entries []*metapb.CapturedEntry) {
	for _, e := range entries {
		if at := e.Inode.Path; e.Inode.Kind == metapb.InodeKind_FOLDER {
			d.directories[at] = DirectoryRecord{Path: at, Attributes: attr.ValuesOf(e.Own), Quota: e.Quota, UUID: views.UUIDText(e.Uuid)}
		}
	}
}

// describe returns the metadata for the backup of an item with so many bytes.
func (d *describer) describe(ctx context.Context, it *Item, length uint64) (_ json.RawMessage, err error) {
	m := d.common
	m.UUID, m.Length, m.Extra = it.UUID(), length, isSelected(it.Name, d.extra)
	for dir := path.Dir(pathOf(it.Name)); len(dir) > 1; dir = path.Dir(dir) {
		record, err := d.directory(ctx, dir)
		if err != nil {
			return nil, err
		}
		m.Directories = slices.Insert(m.Directories, 0, record)
	}
	if it.listing != nil {
		m.Version, m.Directory = listingVersion, true
		return json.Marshal(m)
	}
	f, s, view := it.File, it.Snapshot, views.NewVolume(it.File)
	m.File, m.Layer, m.Disk, m.DataGeneration = s.GetFile(), s.GetLayer(), f.GetDisk(), f.GetDataGeneration()
	m.Labels, m.SnapshotSchedule, m.Exports = view.Labels, view.Schedule, d.exportsOf(f.GetPath())
	m.Serial, m.Existing = f.SerialNumber(d.cluster).String(), s != nil && !it.taken
	m.Attributes, m.Effective = attr.ValuesOf(f.GetOwn()), attr.ValuesOf(f.GetEffective())
	if m.IsFile, m.PartOf = f.GetIsFile(), it.partOf; it.entry != nil {
		m.Ownership = new(ownershipOf(it.entry.Inode))
	}
	if f.GetTarget() != "" {
		if m.Target, err = d.target(ctx, f.GetTarget()); err != nil {
			return nil, err
		}
		masks := slices.ContainsFunc(m.Target.LUNs, func(l LUNRecord) bool { return l.Groups != nil }) // any of its backups can restore the whole target
		if masks || wwid.IsMarked(f.SerialNumber(d.cluster)) {
			m.Version = sanVersion
		}
	}
	return json.Marshal(m)
}

func (d *describer) target(ctx context.Context, iqn string) (*TargetRecord, error) {
	if record := d.targets[iqn]; record != nil {
		return record, nil
	}
	t, err := d.c.Target(ctx, iqn)
	if err != nil {
		return nil, err
	}
	record := newTargetRecord(t)
	for i, l := range record.LUNs {
		f, _ := d.c.Lookup(ctx, l.Path, &metapb.LookupRequest{Path: l.Path}) // another LUN must not fail this backup
		record.LUNs[i].UUID = views.NewVolume(f).UUID
	}
	d.targets[iqn] = record
	return record, nil
}

// exportsOf returns the exports of a volume or file, without those of its snapshots.
func (d *describer) exportsOf(at string) (records []ExportRecord) {
	for _, e := range d.exports {
		if e.GetPath() == at && e.GetSnapshot() == "" {
			records = append(records, ExportRecord{e.GetName(), e.GetAddress(), e.GetReadOnly(), e.GetHosts(), e.GetClients()})
		}
	}
	return records
}

func (d *describer) directory(ctx context.Context, dir string) (DirectoryRecord, error) {
	record, known := d.directories[dir]
	if !known {
		f, err := d.c.Lookup(ctx, dir[1:], &metapb.LookupRequest{Path: dir})
		if err != nil {
			return DirectoryRecord{}, err
		}
		record = DirectoryRecord{Path: dir, Attributes: attr.ValuesOf(f.GetOwn()), Quota: OwnQuota(f), UUID: directoryUUID(d.cluster, f.GetIdentity())}
	}
	if record.TenantLimits == nil {
		record.TenantLimits, _ = d.c.OwnTenantLimits(ctx, dir) // a captured directory may be deleted by now
	}
	d.directories[dir] = record
	return record, nil
}

// OwnQuota returns the quota of a directory itself, or 0.
func OwnQuota(f *metapb.FileInfo) uint64 {
	if q := f.GetQuotas(); len(q) > 0 && q[0].GetPath() == f.GetPath() {
		return q[0].GetLimit()
	}
	return 0
}

func newTargetRecord(t *targetpb.Target) *TargetRecord {
	return &TargetRecord{
		IQN: t.GetName(), Initiators: t.GetInitiators(), Account: t.GetAccount(), Mutual: t.GetMutual(), Comment: t.GetComment(),
		Portals: views.Map(t.GetPortals(), func(p *targetpb.Portal) string { return fmt.Sprintf("%s,%d", p.GetAddress(), max(p.GetGroup(), 1)) }),
		Groups:  views.Map(t.GetGroups(), func(g *targetpb.Group) GroupRecord { return GroupRecord{g.GetId(), g.GetState(), g.GetPreferred()} }),
		LUNs: views.Map(t.GetLuns(), func(l *targetpb.Lun) LUNRecord {
			return LUNRecord{l.GetNumber(), l.GetPath(), l.GetBlockSize(), l.GetReadOnly(), "", views.GroupsOf(l.GetMask())}
		}),
		Hosts: slices.DeleteFunc(views.Map(t.GetPortals(), (*targetpb.Portal).GetHost), func(host string) bool { return host == "" }),
		HostGroups: views.Map(t.GetHostGroups(), func(g *targetpb.HostGroup) HostGroupRecord {
			return HostGroupRecord{g.GetName(), g.GetInitiators(), g.GetAccount()}
		}),
	}
}
