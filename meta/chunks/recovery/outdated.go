package recovery

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"pstorage/meta/fsm"
	"pstorage/meta/scrubpb"
)

// outdatedVolume has the chunks of a volume of which only outdated replicas are left.
type outdatedVolume struct {
	*scrubpb.OutdatedVolume
	id       uint64
	complete map[uint64]uint32       // by file: the highest layer that all of its chunks have completely
	offline  map[fsm.ChunkKey]uint64 // the versions of the chunks that can continue from a replica
	salvaged []*scrubpb.Chunk        // that can be restored

	uninspected bool // some server that is up has not yet said what its replica holds
}

// outdatedSearch finds those volumes.
type outdatedSearch struct {
	*Engine
	view    *fsm.View
	volumes map[uint64]*outdatedVolume

	byServer    map[uint32]map[fsm.ChunkKey]bool
	inspected   map[fsm.ChunkKey]bool
	uninspected map[fsm.ChunkKey]uint64 // with their versions
}

func (e *Engine) newOutdatedSearch(v *fsm.View) *outdatedSearch {
	return &outdatedSearch{Engine: e, view: v, volumes: map[uint64]*outdatedVolume{}, byServer: map[uint32]map[fsm.ChunkKey]bool{},
		inspected: map[fsm.ChunkKey]bool{}, uninspected: map[fsm.ChunkKey]uint64{}}
}

// findOffline visits only the chunks that have no more members than there are servers down.
func (s *outdatedSearch) findOffline() {
	down := map[uint32]bool{}
	for _, server := range s.view.Servers() {
		if !s.isUp(server.Id) && !s.sessions.MayComeBack(server.Id) && s.view.Members(server.Id) > 0 {
			down[server.Id] = true
		}
	}
	var c fsm.Chunk
	s.view.Watch(0, fsm.ChunkKey{}, func(insync int, k fsm.ChunkKey) bool {
		if insync > len(down) {
			return false
		}
		if s.view.Chunk(k, &c) && !slices.ContainsFunc(c.Insync, func(id uint32) bool { return !down[id] }) {
			s.addOffline(k, &c)
		}
		return true
	})
}

func (s *outdatedSearch) addOffline(k fsm.ChunkKey, c *fsm.Chunk) {
	table := fsm.OutdatedOf(s.view)
	from, found := table.Best(c)
	if !found {
		return
	}
	confirmed, inspected := s.confirmedLayer(k, from)
	o := s.note(k, from.Server, min(confirmed, table.Complete(s.view.Node(k.File), from)))
	if inspected {
		s.inspected[k] = true
	} else if s.isUp(from.Server) {
		s.uninspected[k], o.uninspected = c.Version, true
	}
	o.Members = union(o.Members, slices.DeleteFunc(slices.Clone(c.Insync), func(id uint32) bool { return s.view.Server(id).GetDropped() })...)
	switch {
	case !s.isUp(from.Server):
		o.Blocked, o.Obstacle = o.Blocked+1, fmt.Sprintf("chunk server %d, which has the newest outdated replicas, is down", from.Server)
	case len(s.view.Packs().Of(k)) > 0: // continuing would release a pack that may be newer
		o.Blocked, o.Obstacle = o.Blocked+1, `some chunks are packed, and can be recovered only after "pstorage rm-cs -f" of their lost servers`
	default:
		o.Chunks++
		o.offline[k] = c.Version
	}
}

func (s *outdatedSearch) findSalvaged() {
	for a := range fsm.OutdatedOf(s.view).Asides {
		if s.view.LostChunks().Get(fsm.KeyOf(a.Chunk)) == nil || s.view.Server(a.Server).GetDropped() {
			continue
		}
		o := s.note(fsm.KeyOf(a.Chunk), a.Server, a.Kept)
		if !s.isUp(a.Server) {
			o.Obstacle = fmt.Sprintf("chunk server %d, which has the outdated data, is down", a.Server)
		}
		switch {
		case a.Restoring:
			o.Restoring++
		case !s.isUp(a.Server):
			o.Blocked++
		default:
			o.Chunks++
			o.salvaged = append(o.salvaged, a.Chunk)
		}
	}
}

func (s *outdatedSearch) note(k fsm.ChunkKey, server, complete uint32) *outdatedVolume {
	if s.byServer[server] == nil {
		s.byServer[server] = map[fsm.ChunkKey]bool{}
	}
	s.byServer[server][k] = true
	file := k.File
	id := s.view.VolumeOf(file)
	o := s.volumes[id]
	if o == nil {
		o = &outdatedVolume{OutdatedVolume: &scrubpb.OutdatedVolume{Path: s.view.Path(id)}, id: id,
			complete: map[uint64]uint32{}, offline: map[fsm.ChunkKey]uint64{}}
		s.volumes[id] = o
	}
	if known, ok := o.complete[file]; ok {
		complete = min(complete, known)
	}
	o.complete[file], o.Servers = complete, union(o.Servers, server)
	return o
}

// result describes the snapshots of the volumes that were found, and orders those by path.
func (s *outdatedSearch) result() []*outdatedVolume {
	for _, o := range s.volumes {
		o.Files = slices.Sorted(maps.Keys(o.complete))
		o.Current = slices.Min(slices.Collect(maps.Values(o.complete))) == fsm.AllLayers
		for _, snapshot := range s.view.Snapshots(o.id) {
			if fsm.OutdatedOf(s.view).ReadsOnly(snapshot, o.complete) {
				o.Complete = append(o.Complete, fsm.SnapshotLabel(snapshot))
			} else {
				o.Outdated = append(o.Outdated, fsm.SnapshotLabel(snapshot))
			}
		}
	}
	return slices.SortedFunc(maps.Values(s.volumes), func(a, b *outdatedVolume) int { return strings.Compare(a.Path, b.Path) })
}

// findOutdated returns the volumes at or below a path.
func (e *Engine) findOutdated(v *fsm.View, path string) ([]*outdatedVolume, error) {
	top, err := v.Lookup(cmp.Or(path, "/"))
	if err != nil {
		return nil, err
	}
	s := e.newOutdatedSearch(v)
	s.findOffline()
	s.findSalvaged()
	maps.DeleteFunc(s.volumes, func(id uint64, _ *outdatedVolume) bool { return !isWithin(v, id, top) })
	return s.result(), nil
}

// ListOutdated lists the volumes at or below a path that could continue from outdated replicas.
func (e *Engine) ListOutdated(ctx context.Context, path string) (*scrubpb.OutdatedVolumes, error) {
	e.inspectOutdated(ctx)
	out := &scrubpb.OutdatedVolumes{}
	return out, e.leader.View(func(v *fsm.View) error {
		all, err := e.findOutdated(v, path)
		for _, o := range all {
			out.Volumes = append(out.Volumes, o.OutdatedVolume)
		}
		return err
	})
}

// RecoverOutdated continues from the outdated replicas of a batch of chunks at or below a path, and
// starts to restore the salvaged ones. Unless forced, it refuses if a volume that would then read
// older data is in use.
func (e *Engine) RecoverOutdated(ctx context.Context, path string, force bool) error {
	if e.leader.Verifying() {
		return fmt.Errorf("the recovered metadata is still being verified: %w", fsm.ErrConflict)
	}
	e.inspectOutdated(ctx)
	offline, salvaged := map[fsm.ChunkKey]uint64{}, []*scrubpb.Chunk{}
	err := e.leader.View(func(v *fsm.View) error {
		all, err := e.findOutdated(v, path)
		for _, o := range all {
			if err := e.checkUnused(v, o); err != nil && !force {
				return err
			}
			for k, version := range o.offline {
				if len(offline) < maxBatch {
					offline[k] = version
				}
			}
			salvaged = append(salvaged, o.salvaged...)
		}
		return err
	})
	if err == nil && len(salvaged) > 0 {
		err = e.changeLosses(ctx, &scrubpb.LossChange{Restore: salvaged[:min(len(salvaged), maxBatch)]})
		e.revivals.chosen.Store(true)
		e.Kick()
	}
	if err == nil {
		_, err = e.revive(ctx, offline, scrubpb.Revive_CONTINUE)
	}
	return err
}

func (e *Engine) checkUnused(v *fsm.View, o *outdatedVolume) error {
	for file, complete := range o.complete {
		for _, id := range fsm.OutdatedOf(v).Readers(file, complete) {
			if n := v.Node(id); o.Chunks > 0 && !e.leader.LeaseOver(id, n) {
				return fmt.Errorf("%s is %w on %s; stop its guests or its target first, because they have cached newer data, or use --force",
					v.Path(id), fsm.ErrInUse, n.Holder.GetHost())
			}
		}
	}
	return nil
}

// LastOutdated returns, by server, the chunks whose best remaining data is an outdated replica on
// it. Layers that were set aside count until the loss is acknowledged.
func (e *Engine) LastOutdated(v *fsm.View) map[uint32]map[fsm.ChunkKey]bool {
	s := e.newOutdatedSearch(v)
	s.findOffline()
	unacknowledged := func(r *scrubpb.LostChunk_Reader) bool { return !r.Acknowledged }
	for a := range fsm.OutdatedOf(v).Asides {
		k := fsm.KeyOf(a.Chunk)
		lost := v.LostChunks().Get(k)
		if lost != nil && (a.Restoring || slices.ContainsFunc(lost.Readers, unacknowledged)) {
			s.note(k, a.Server, a.Kept)
		}
	}
	return s.byServer
}

// CheckRelease refuses to release a server whose outdated replicas are the best that a volume has
// left. A release moves only members, so the server would leave with them.
func (e *Engine) CheckRelease(server uint32) error {
	return e.leader.View(func(v *fsm.View) error {
		for k := range e.LastOutdated(v)[server] {
			return fmt.Errorf("chunk server %d is %w, because its outdated replicas are the last ones of %s; recover the volume or acknowledge "+
				"its loss first, or stop the server and drop it with rm-cs -f", server, fsm.ErrInUse, v.Path(v.VolumeOf(k.File)))
		}
		return nil
	})
}
