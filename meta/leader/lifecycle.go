package leader

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"

	"pstorage/internal/reason"
	"pstorage/meta/chunks/balance"
	"pstorage/meta/chunks/placement"
	"pstorage/meta/chunks/topology"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
)

// errShort: the servers that would be left could not hold all replicas.
var errShort = reason.New(codes.FailedPrecondition, "SHORT_OF_SPACE", "the remaining chunk servers cannot hold all data")

// maxRemovals is the most servers of one request.
const maxRemovals = 1000

// dropServer takes a server out of the cluster.
func (l *Leader) dropServer(ctx context.Context, server uint32, force bool) error {
	_, err := l.consensus.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_DropServer{DropServer: &fsmpb.DropServer{Id: server, Force: force}}})
	if err != nil {
		return err
	}
	gone := events.Event{Code: "chunk-server-removed", Objects: []string{number(server)}, What: "{was|were} removed after all " +
		"replicas had been migrated"}
	if force {
		gone.Severity, gone.What = events.Warning, "{was|were} forcibly removed, with all replicas"
	}
	l.Report(gone)
	l.sessions.Remove(server)
	l.rescan()
	return nil
}

func (l *Leader) release(ctx context.Context, server uint32, cancel bool) error {
	_, err := l.consensus.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_ReleaseServer{ReleaseServer: &fsmpb.ReleaseServer{Id: server, Cancel: cancel}}})
	if err == nil {
		l.rescan()
	}
	return err
}

// RemoveServers takes chunk servers out of the cluster. Those that are up leave after their
// replicas have been moved to others.
func (l *Leader) RemoveServers(ctx context.Context, in *metapb.RemoveServersRequest) (*metapb.RemoveServersReply, error) {
	ids := slices.Compact(slices.Sorted(slices.Values(in.Ids)))
	if len(ids) == 0 || len(ids) > maxRemovals {
		return nil, Status(invalid("cannot remove %d chunk servers at once; specify 1 to %d", len(ids), maxRemovals))
	}
	out, err := l.removals(ids, in.Action == metapb.RemoveServersRequest_FORCE)
	if err != nil {
		return nil, Status(err)
	}
	switch in.Action {
	case metapb.RemoveServersRequest_RELEASE:
		if err := l.enough(ids); err != nil {
			return nil, Status(err)
		}
	case metapb.RemoveServersRequest_CHECK:
		if err := l.enough(ids); errors.Is(err, errShort) {
			out.Shortage = err.Error()
		}
	}
	for _, r := range out.Servers {
		if err := l.removeOne(ctx, in.Action, r); err != nil {
			return nil, Status(err)
		}
	}
	return out, nil
}

func (l *Leader) removeOne(ctx context.Context, action metapb.RemoveServersRequest_Action, r *metapb.Removal) error {
	switch {
	case action == metapb.RemoveServersRequest_CHECK, r.State == metapb.Server_DROPPED:
		return nil
	case action == metapb.RemoveServersRequest_CANCEL:
		return l.release(ctx, r.Id, true)
	case action == metapb.RemoveServersRequest_FORCE && r.State != metapb.Server_ACTIVE:
		l.log.Warn("chunk server forcibly removed", "server", r.Id, "replicas", r.Replicas, "degraded", r.Degraded, "lost", r.Lost)
		return l.dropServer(ctx, r.Id, true)
	}
	if err := l.recovery.CheckRelease(r.Id); err != nil {
		return err
	}
	return l.release(ctx, r.Id, false)
}

// removals counts, for each server, the chunks that its removal would affect. again: the client
// repeats a request whose answer was lost, so some servers may be dropped already.
func (l *Leader) removals(ids []uint32, again bool) (*metapb.RemoveServersReply, error) {
	out := &metapb.RemoveServersReply{}
	set := l.Settings()
	err := l.View(func(v *fsm.View) error {
		outdated := l.recovery.LastOutdated(v)
		for _, id := range ids {
			switch s := v.Server(id); {
			case s == nil:
				return fmt.Errorf("chunk server %d: %w", id, fsm.ErrUnknownServer)
			case s.Dropped && again:
				out.Servers = append(out.Servers, &metapb.Removal{Id: id, State: metapb.Server_DROPPED})
				continue
			case s.Dropped:
				return fmt.Errorf("chunk server %d: %w", id, fsm.ErrDropped)
			}
			if l.sessions.MayComeBack(id) { // it may be up, and would be dropped
				return fmt.Errorf("the state of chunk server %d is not known yet: %w", id, ErrNotYet)
			}
			r := &metapb.Removal{Id: id, State: l.sessions.StateOf(id, set.OfflineAfter)}
			l.countRemoval(v, r, ids, outdated[id])
			countShardRemoval(v, l.sessions, r, ids)
			out.Servers = append(out.Servers, r)
		}
		return nil
	})
	return out, err
}

// countRemoval counts how the chunks of a server would fare if all servers in ids were dropped now.
// outdated has the chunks whose best remaining data is an outdated replica on that server.
func (l *Leader) countRemoval(v *fsm.View, r *metapb.Removal, ids []uint32, outdated map[fsm.ChunkKey]bool) {
	r.Lost = uint64(len(outdated))
	var c fsm.Chunk
	files := map[uint64]*fsm.File{}
	v.Replicas(r.Id, func(b *fsm.Block) bool {
		f := files[b.File]
		if f == nil {
			f, _ = v.File(b.File)
			files[b.File] = f
		}
		return b.Each(func(index uint32) bool {
			r.Replicas++
			k := fsm.ChunkKey{File: b.File, Index: index}
			if f == nil || outdated[k] || !v.Chunk(k, &c) {
				return true
			}
			// A dropped server stays a member until another one can serve the chunk.
			left := slices.DeleteFunc(slices.Clone(c.Insync), func(s uint32) bool {
				return slices.Contains(ids, s) || v.Server(s).GetDropped() || l.sessions.KnownBad(s, k)
			})
			switch {
			case len(left) == 0:
				r.Lost++
			case len(left) < int(f.Policy.Norm):
				r.Degraded++
			}
			return true
		})
	})
}

// enough tells whether the remaining servers could hold all replicas: they need enough failure
// domains for every file's number of replicas, and free space for what moves. A server that was
// created and never started does not count, since it may never start.
func (l *Leader) enough(ids []uint32) error {
	if l.awaitsServers() {
		return fmt.Errorf("the free space is not known yet: %w", ErrNotYet)
	}
	set := l.Settings()
	return l.View(func(v *fsm.View) error {
		fleet := l.sessions.Fleet(v, set)
		moved := uint64(0)
		var stay []topology.Place
		for id, s := range fleet {
			switch {
			case slices.Contains(ids, id):
				moved += s.Used
			case !s.Leaving && v.Server(id).Incarnation != 0 && l.sessions.StateOf(id, set.OfflineAfter) != metapb.Server_OFFLINE:
				stay = append(stay, s.Place)
			}
		}
		if err := placesFor(v, stay, set.StrictFailureDomain); err != nil {
			return err
		}
		if err := l.placesForShards(v, stay); err != nil {
			return err
		}
		return roomFor(successors(v, fleet, ids, stay, set.StrictFailureDomain), ids, moved)
	})
}

// successors returns the servers that may take replicas from those in ids. If the other failure
// domains are too few for any volume, each of them has a replica already, and the data must stay in
// its own domain. stay has the places of the remaining servers.
func successors(v *fsm.View, fleet balance.Fleet, ids []uint32, stay []topology.Place, strict bool) balance.Fleet {
	leaving, confinedTo := fleet.Places(ids), map[string]bool{}
	confined := strict
	v.Each(fsm.Chunked, func(id uint64, _ *fsmpb.Node) bool {
		if f, err := v.File(id); err == nil && confined {
			domain := f.Policy.Domain
			others := slices.DeleteFunc(slices.Clone(stay), func(p topology.Place) bool { return !placement.Fits(p, domain, leaving) })
			confined, confinedTo[domain] = topology.Spread(domain, leaving) == 1 && topology.Spread(domain, others) < int(f.Policy.Norm), true
		}
		return confined
	})
	if !confined || len(confinedTo) == 0 {
		return fleet
	}
	near := balance.Fleet{}
	for id, s := range fleet {
		for domain := range confinedTo {
			if !placement.Fits(s.Place, domain, leaving) {
				near[id] = s
			}
		}
	}
	return near
}

func placesFor(v *fsm.View, stay []topology.Place, strict bool) (err error) {
	v.Each(fsm.Chunked, func(id uint64, _ *fsmpb.Node) bool {
		f, fileErr := v.File(id)
		if fileErr != nil {
			return true
		}
		domain := f.Policy.Domain
		if !strict {
			domain = topology.Disk
		}
		if places := topology.Spread(domain, stay); places < int(f.Policy.Norm) {
			err = fmt.Errorf("%w: %s needs %d replicas, one per %s, but only %d could be placed", errShort, f.Path, f.Policy.Norm, domain, places)
		}
		return err == nil
	})
	return err
}

func roomFor(fleet balance.Fleet, ids []uint32, moved uint64) error {
	free := totalFree(slices.DeleteFunc(fleet.Candidates(), func(c placement.Candidate) bool { return slices.Contains(ids, c.Server) }))
	if moved > free {
		return fmt.Errorf("%w: %d MiB must be moved, but only %d MiB are free where the replicas can go", errShort, (moved+1<<20-1)>>20, free>>20)
	}
	return nil
}

// progress describes recovery.
func (l *Leader) progress(v *fsm.View, n fsm.Counts) *metapb.Recovery {
	p := l.recovery.Progress()
	out := &metapb.Recovery{Queued: n.Degraded, Rebuilding: uint64(p.Rebuilding), Moving: uint64(p.Moving), BytesPerSecond: p.BytesPerSecond,
		MovedBytes: p.MovedBytes, Stopped: p.Stopped, Rebuilt: p.MadeReplicas, Merging: uint64(l.merge.Queued())}
	for _, s := range v.Servers() {
		if s.Releasing {
			out.Releasing += v.Members(s.Id)
		}
	}
	if left := float64(out.Queued + out.Releasing); left > 0 && p.ReplicasPerSecond > 0 && p.Rebuilding+p.Moving > 0 {
		out.EtaSeconds = uint64(left/p.ReplicasPerSecond) + 1
	}
	return out
}
