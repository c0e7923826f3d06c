package leader

import (
	"context"
	"fmt"

	"google.golang.org/grpc"

	"pstorage/meta/chunks/recovery"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/packpb"
)

// Attach serves one chunk server until its stream ends, or this server stops leading.
func (l *Leader) Attach(stream grpc.BidiStreamingServer[metapb.FromServer, metapb.ToServer]) error {
	if err := l.Verify(stream.Context()); err != nil {
		return Status(err)
	}
	if l.Verifying() && l.leases.mayBeLive() { // a live holder may still bump versions, which would make the server's report outdated
		return Status(fmt.Errorf("after a metadata recovery, chunk servers can attach only when all leases have expired: %w", ErrNotYet))
	}
	return l.sessions.Serve(stream, l)
}

// Starting notes that a chunk server is starting, and cannot attach yet.
func (l *Leader) Starting(_ context.Context, in *metapb.StartingRequest) (*metapb.StartingReply, error) {
	return &metapb.StartingReply{}, Status(l.sessions.Starting(in))
}

// Committed adds to a message for a chunk server how far the metadata are committed.
func (l *Leader) Committed(m *metapb.ToServer) {
	if c, ok := l.consensus.(interface{ Committed() *metapb.Position }); ok {
		m.Committed, m.Recovered = c.Committed(), l.Verifying()
	}
}

// Registered commits where a chunk server is, and the generation of its folder, if either is new. A
// server that was moved may now share a failure domain with other replicas of its chunks.
func (l *Leader) Registered(ctx context.Context, r *metapb.Register) error {
	var have *fsmpb.Server
	now := &fsmpb.UpdateServer{Id: r.Id, Address: r.Address, Host: r.Host, Incarnation: r.Incarnation,
		Location: r.Location, Generation: sessions.GenerationOf(r)}
	err := l.View(func(v *fsm.View) error {
		have = v.Server(r.Id)
		return nil
	})
	if err != nil || have == nil || !isNew(have, now) {
		return err
	}
	if _, err = l.consensus.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_UpdateServer{UpdateServer: now}}); err != nil {
		return err
	}
	if have.Host != now.Host || now.Location != nil && have.Location != *now.Location {
		l.log.Info("chunk server location changed", "server", r.Id, "host", now.Host, "location",
			now.GetLocation(), "before", have.Host, "previous_location", have.Location)
		l.rescan()
	}
	return nil
}

// isNew tells whether an update differs from the record.
func isNew(have *fsmpb.Server, now *fsmpb.UpdateServer) bool {
	return have.Address != now.Address || have.Host != now.Host || have.Incarnation != now.Incarnation || now.Location != nil && have.Location != *now.Location ||
		now.Generation != nil && (have.Generation.GetToken() != now.Generation.Token || have.Generation.GetPlace() != now.Generation.Place)
}

// EndSyncing takes a server out of all chunks that are being rebuilt onto it. It does nothing while
// the metadata are being verified: no chunk is being rebuilt then, and versions must not change,
// because verification compares them to find the replicas that have missed writes.
func (l *Leader) EndSyncing(ctx context.Context, server uint32) error {
	if l.Verifying() {
		return nil
	}
	changes, err := recovery.SyncingOn(l, server)
	if err != nil || len(changes) == 0 {
		return err
	}
	outcomes, err := l.Alter(ctx, changes)
	if err != nil {
		return err
	}
	l.recovery.Interrupt(outcomes)
	l.sessions.Publish(outcomes)
	return nil
}

// BadReplicas handles a chunk server's report that some of its own replicas are damaged. The leader
// drops them like those that a client reports, at once or as soon as that is safe.
func (l *Leader) BadReplicas(s *sessions.Session, t *metapb.BadReplicas) {
	l.log.Warn("chunk server reports corrupt replicas", "server", s.ID, "file", t.File, "chunks", len(t.Indices), "all", t.All, "what", t.What)
	level := sessions.Missing
	if t.Corrupt {
		level = sessions.Corrupt
	}
	var bad []fsm.ChunkKey
	err := l.View(func(v *fsm.View) error {
		mark := func(k fsm.ChunkKey) bool {
			s.Damaged.Set(k, true)
			s.SetHealth(k, max(level, s.Health(k)))
			bad = append(bad, k)
			return true
		}
		l.Report(events.Event{Code: "chunk-server-error", Objects: []string{number(s.ID)}, What: hardError(v, t)})
		blocks := func(b *fsm.Block) bool {
			return b.Each(func(index uint32) bool { return mark(fsm.ChunkKey{File: b.File, Index: index}) })
		}
		switch {
		case t.All && t.File == 0:
			s.Fail()
			v.Replicas(s.ID, blocks)
		case t.All:
			v.FileReplicas(s.ID, t.File, blocks)
		default:
			for _, i := range t.Indices {
				mark(fsm.ChunkKey{File: t.File, Index: i})
			}
		}
		return nil
	})
	if err != nil {
		s.End(err)
		return
	}
	l.scrub.Found(bad)
	l.recovery.Kick()
}

// hardError describes a chunk server's report of bad replicas.
func hardError(v *fsm.View, t *metapb.BadReplicas) string {
	file, part := t.File, ""
	if packpb.IsShard(file) && len(t.Indices) > 0 {
		file, part = v.Packs().Get(packpb.ShardIn(file, t.Indices[0]).Pack).GetIdentity().GetFile(), "a shard of "
	}
	f, err := v.File(file)
	if file == 0 || err != nil {
		return "{reports|report} a hard error: " + t.What
	}
	return fmt.Sprintf("{reports|report} a hard error on %s%s: %s", part, f.Path, t.What)
}
