package leader

import (
	"slices"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/internal/status"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/activity"
	"pstorage/meta/monitoring/health"
)

// infoNow is info with the chunks' present state, and without a holder whose lease has ended: the
// record of such a holder stays until the next one opens the file, but it does not use the file.
func (l *Leader) infoNow(v *fsm.View, f *fsm.File, a status.Degradation) *metapb.FileInfo {
	out := l.briefNow(v, f, a)
	if addSettings(out, f); len(out.Conditions) > 0 {
		out.Conditions = l.monitor.Conditions(v, f.Path).Together()
	}
	return out
}

// briefNow is infoNow without the parts that are expensive in a long list (ListRequest.brief).
func (l *Leader) briefNow(v *fsm.View, f *fsm.File, a status.Degradation) *metapb.FileInfo {
	f.Counts = a.On(f.Counts)
	out := briefInfo(f)
	out.LostChunks, out.Packing = a.Lost(), l.packing.Status(v, f)
	if !f.Node.Directory {
		out.LostBlocks, out.EarlierChunks = l.losses.Blocks(v, f.ID), f.EarlierChunks
		if all := l.monitor.Conditions(v, f.Path); len(all) > 0 {
			out.Conditions = []*metapb.Condition{{Severity: all[0].Severity}}
			if at := slices.IndexFunc(all, func(c health.Condition) bool { return c.Code == catalog.VolumeDoubtful }); at >= 0 {
				out.Conditions = append(out.Conditions, &metapb.Condition{Code: catalog.VolumeDoubtful.String(), Severity: all[at].Severity})
			}
		}
	}
	if !yields(f.Node.Holder) && l.leases.over(f.ID, f.Node) {
		out.Holder, out.HolderHost = "", ""
	}
	if out.Holder != "" {
		out.Io = l.monitor.Clients.IO(f.ID, f.Node.Holder)
	}
	out.CacheState = l.writeCaches.state(f, out.Holder != "")
	return out
}

// info describes a file or directory to clients.
func info(f *fsm.File) *metapb.FileInfo {
	out := briefInfo(f)
	addSettings(out, f)
	return out
}

// addSettings adds a file's own attributes and its revision.
func addSettings(out *metapb.FileInfo, f *fsm.File) {
	if out.Own, out.Revision = fsm.AttributesOut(f.Node.Own), f.Revision(); !f.Node.Directory {
		out.Own.ChunkSize = f.Node.ChunkSize
	}
}

func briefInfo(f *fsm.File) *metapb.FileInfo {
	out := &metapb.FileInfo{
		Path: f.Path, Directory: f.Node.Directory, Size: f.Node.Size, Effective: fsm.AttributesOut(f.Effective()),
		Layers: f.Node.Layers, Epoch: f.Node.Epoch, Clean: f.Node.Clean, CreatedUnix: f.Node.Created,
		Chunks: f.Counts.Chunks, DegradedChunks: f.Counts.Degraded, UnwritableChunks: f.Counts.Unwritable,
		Losses: f.Node.Losses, Truncations: f.Node.Truncations, Identity: f.Identity(),
	}
	out.Capacity, out.Small, out.Link, out.Disk = f.Node.Capacity, f.Node.Small != 0, f.Node.Link, f.Node.Disk
	out.Promise, out.Rollbacks, out.TakenOver = f.Node.Promise, f.Node.Rollbacks, f.Node.TakenOver
	out.Target, out.DataGeneration, out.IsFile = f.Node.Target, f.DataGeneration, fsm.IsFile(f.Node)
	if !f.Node.Directory {
		out.Id, out.Snapshots = f.ID, uint64(f.Snapshots)
		out.Uuid, out.Serial, out.Labels = f.UUID, f.Serial, f.Node.Labels
	}
	if o := f.Parent; o != nil {
		out.Parent = &metapb.ParentSnapshot{Snapshot: o.Id, File: o.File, Layer: o.Layer, Size: o.Size, Path: o.Path, Name: fsm.SnapshotLabel(o.Snapshot)}
		if o.Implicit { // users know it as the volume
			out.Parent.Name = ""
		}
		out.Flattening = f.Node.Flattening
	}
	if i := f.Node.Incoming; i != nil {
		out.Incoming = &metapb.Incoming{Snapshot: i.Snapshot, Base: i.Base, Size: i.Size, Upto: i.Upto, SnapshotUuid: i.SnapshotUuid, BaseUuid: i.BaseUuid}
	}
	if s := f.Node.Schedule; s != nil {
		out.Schedule = &metapb.Schedule{Hourly: s.Hourly, Daily: s.Daily, Weekly: s.Weekly}
	}
	if b := f.Node.Backups; b != nil {
		out.LastBackup = &metapb.LastBackup{Id: b.Id, Repository: b.Repository, Volume: b.Volume, TimeUnix: b.Time, Error: b.Error, FailedUnix: b.Failed,
			VerifiedUnix: b.Verified, DataVerifiedUnix: b.DataVerified, Damage: b.Damage}
	}
	for _, q := range f.Quotas {
		out.Quotas = append(out.Quotas, &metapb.Quota{Path: q.Path, Limit: q.Limit, Used: q.Used})
	}
	out.Sharing = sharingOut(f.Node.Attachments)
	if h := f.Node.Holder; h != nil {
		out.Holder, out.HolderHost = activity.ClientName(h.Id), h.Host
	}
	return out
}

func scheduleIn(s *metapb.Schedule) *fsmpb.Schedule {
	return &fsmpb.Schedule{Hourly: s.GetHourly(), Daily: s.GetDaily(), Weekly: s.GetWeekly()}
}

func incomingIn(i *metapb.Incoming) *fsmpb.Incoming {
	if i == nil {
		return nil
	}
	return &fsmpb.Incoming{Snapshot: i.Snapshot, Base: i.Base, Size: i.Size, Upto: i.Upto, SnapshotUuid: i.SnapshotUuid, BaseUuid: i.BaseUuid}
}

func chunkOut(index uint32, c *fsm.Chunk) *metapb.Chunk {
	return &metapb.Chunk{Index: index, Version: c.Version, Insync: append([]uint32(nil), c.Insync...),
		Syncing: append([]uint32(nil), c.Syncing...), Losses: c.Losses}
}

// server describes a chunk server.
func (l *Leader) server(v *fsm.View, s *fsmpb.Server, set config.Settings) *metapb.Server {
	out := &metapb.Server{Id: s.Id, Address: s.Address, Host: s.Host, State: l.sessions.StateOf(s.Id, set.OfflineAfter),
		Releasing: s.Releasing, Location: s.Location, Tier: s.Tier, Folder: s.Generation.GetFolder(),
		Machine: s.Generation.GetHost(), Duplicates: l.duplicatesOf(s.Id)}
	if s.Releasing || s.Dropped {
		out.Members = v.Members(s.Id)
	}
	if s.Dropped {
		out.State = metapb.Server_DROPPED
	}
	session := l.sessions.Get(s.Id)
	if session == nil {
		out.Replay = l.sessions.Replay(s.Id)
		return out
	}
	out.Failing = session.Failing() || l.sessions.Held(s.Id)
	out.Version, out.Unverified, out.Scrubbing = session.Version, uint64(session.UnsoundCount()), session.Scrubbing()
	if b, _ := session.Load(); b != nil {
		out.SpaceTotal, out.SpaceFree, out.SpaceUsed, out.Replicas = b.SpaceTotal, b.SpaceFree, b.SpaceUsed, b.Replicas
		out.Reads, out.Writes, out.ReadBytes, out.WriteBytes, out.Errors = b.Reads, b.Writes, b.ReadBytes, b.WriteBytes, b.Errors
		out.DiskErrors, out.PulledBytes = b.DiskErrors, b.PulledBytes
		out.FileSystem, out.Activity = b.FileSystem, b.Activity
		out.JournalSize, out.JournalUsed = b.JournalSize, b.JournalUsed
	}
	return out
}

// dated adds what only the leader hears of a file: when its replicas were last verified, and how
// many requests wait for room.
func (l *Leader) dated(out *metapb.FileInfo) *metapb.FileInfo {
	if out != nil && out.Id != 0 {
		out.Waiting = l.monitor.Clients.Waiting(out.Id)
		d := l.sessions.Dates(out.Id)
		out.VerifiedUnix, out.NeverVerified = d.Oldest, d.Never
	}
	return out
}

// servers describes all chunk servers.
func (l *Leader) servers(v *fsm.View) (out []*metapb.Server) {
	set := config.Parse(v.Config())
	for _, s := range v.Servers() {
		out = append(out, l.server(v, s, set))
	}
	return out
}

// members describes the chunk servers that have replicas of the chunks.
func (l *Leader) members(v *fsm.View, chunks []*metapb.Chunk) (out []*metapb.Server) {
	set, used := config.Parse(v.Config()), map[uint32]bool{}
	for _, c := range chunks {
		for _, id := range slices.Concat(c.Insync, c.Syncing) {
			used[id] = true
		}
	}
	for _, s := range v.Servers() {
		if used[s.Id] {
			out = append(out, l.server(v, s, set))
		}
	}
	return out
}

func unixNow() int64 { return time.Now().Unix() }
