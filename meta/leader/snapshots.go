package leader

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/internal/loss"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/snapshots"
)

// maxRequestID bounds the id of a snapshot request in a holder's message.
const maxRequestID = 64

// Barrier returns nil when the state machine has applied every entry proposed before the call.
func (l *Leader) Barrier(ctx context.Context) error { return l.consensus.Barrier(ctx) }

// Snapshot takes snapshots of several files at the same moment; the holders of the files hold their
// writes back meanwhile (package snapshots).
func (l *Leader) Snapshot(ctx context.Context, in *metapb.SnapshotRequest) (*metapb.SnapshotReply, error) {
	taken, err := l.snapshots.Take(ctx, in)
	if err != nil {
		return nil, snapshotStatus(err)
	}
	out := &metapb.SnapshotReply{}
	err = l.View(func(v *fsm.View) error {
		for _, s := range taken.Snapshots {
			described, _, err := describe(v, s)
			if err != nil {
				return err
			}
			out.Snapshots = append(out.Snapshots, described)
		}
		return nil
	})
	return out, Status(err)
}

// snapshotStatus names the files that no client has open.
func snapshotStatus(err error) error {
	var free *snapshots.NoHolderError
	if !errors.As(err, &free) {
		return Status(err)
	}
	s := status.New(codes.FailedPrecondition, err.Error())
	if d, dErr := s.WithDetails(&metapb.NoHolder{Paths: free.Paths}); dErr == nil {
		s = d
	}
	return s.Err()
}

func snapshotOut(v *fsm.View, s *fsmpb.Snapshot, path string, current []byte) *metapb.Snapshot {
	origin := s.Origin
	if len(origin) == 0 {
		origin = s.Contents // clients up to 0.4 must identify the snapshot in exports by the same ID
	}
	out := &metapb.Snapshot{Id: s.Id, File: s.File, Path: path, Layer: s.Layer, Parent: s.Parent, Name: s.Name, Description: s.Description,
		DataGeneration: s.DataGeneration, Contents: s.Contents, OriginUuid: s.OriginUuid,
		Protected: s.Protected, CreatedUnix: s.Created, Size: s.Size, Deleting: s.Deleting, Origin: origin,
		Scheduled: s.Scheduled, Current: bytes.Equal(s.Id, current), Clones: v.Clones(s), Labels: s.Labels, Revision: fsm.SnapshotRevision(s),
		VolumeDeleted: strings.HasSuffix(path, fsm.DeletedSuffix) && fsm.IsDeleted(v.Node(v.VolumeOf(s.File)))}
	if out.VolumeDeleted {
		out.KeptFile = keptFileOut(v, s)
	}
	return out
}

// snapshotsOut describes the snapshots of one volume, oldest first.
func snapshotsOut(v *fsm.View, f *fsm.File) (out []*metapb.Snapshot) {
	current := v.Current(f.ID)
	for _, s := range v.Snapshots(f.ID) {
		out = append(out, snapshotOut(v, s, f.Path, current))
	}
	return out
}

// describe describes one snapshot, with its file.
func describe(v *fsm.View, s *fsmpb.Snapshot) (*metapb.Snapshot, *fsm.File, error) {
	f, err := v.File(s.File)
	if err != nil {
		return nil, nil, err
	}
	return snapshotOut(v, s, f.Path, v.Current(f.ID)), f, nil
}

// Hold notes that a holder is holding back the writes to a file.
func (l *Leader) Hold(ctx context.Context, in *metapb.HoldRequest) (*metapb.HoldReply, error) {
	if err := checkClient(in.Client); err != nil {
		return nil, Status(err)
	}
	if len(in.Request) > maxRequestID {
		return nil, Status(invalid("request %.8x...: %d bytes", in.Request, len(in.Request)))
	}
	out, err := l.snapshots.Hold(ctx, in)
	if err != nil {
		return nil, Status(err)
	}
	return out, nil
}

// SnapshotFlushed notes that a holder has flushed the data of a snapshot.
func (l *Leader) SnapshotFlushed(ctx context.Context, in *metapb.SnapshotFlushedRequest) (*metapb.SnapshotFlushedReply, error) {
	if err := checkClient(in.Client); err != nil {
		return nil, Status(err)
	}
	if err := l.snapshots.Flushed(ctx, in); err != nil {
		return nil, Status(err)
	}
	return &metapb.SnapshotFlushedReply{}, nil
}

// Orders streams orders to a client: which writes to hold back, and which clones to flatten.
func (l *Leader) Orders(in *metapb.OrdersRequest, stream grpc.ServerStreamingServer[metapb.Order]) error {
	if err := checkClient(in.Client); err != nil {
		return Status(err)
	}
	if err := l.Verify(stream.Context()); err != nil {
		return Status(err)
	}
	return Status(l.snapshots.Orders(stream.Context(), in.Client, stream.Send))
}

// ListSnapshots lists the snapshots of one file or of all, or describes a single one.
func (l *Leader) ListSnapshots(_ context.Context, in *metapb.ListSnapshotsRequest) (*metapb.ListSnapshotsReply, error) {
	out := &metapb.ListSnapshotsReply{}
	err := l.View(func(v *fsm.View) error {
		switch {
		case len(in.Id) > 0:
			s, err := v.Snapshot(in.Id)
			if err != nil {
				return err
			}
			described, _, err := describe(v, s)
			out.Snapshots = append(out.Snapshots, described)
			return err
		case in.Limit > 0 || len(in.Labels) > 0:
			return searchSnapshots(v, in, out)
		case in.All:
			return listAll(v, out)
		}
		if in.Kept {
			for _, s := range fsm.KeptSnapshotsOf(v).At(in.Path) {
				out.Snapshots = append(out.Snapshots, snapshotOut(v, s, v.Path(s.File), nil))
			}
		}
		f, err := v.Lookup(in.Path)
		if errors.Is(err, fsm.ErrNotFound) && len(out.Snapshots) > 0 {
			return nil
		}
		if err != nil {
			return err
		}
		if out.Snapshots = append(out.Snapshots, snapshotsOut(v, f)...); in.Hidden {
			for _, s := range v.HiddenSnapshots(f.ID) {
				out.Snapshots = append(out.Snapshots, snapshotOut(v, s, f.Path, nil))
			}
		}
		return nil
	})
	return out, Status(err)
}

// listAll lists the snapshots of all volumes, the volume with the oldest snapshot first.
func listAll(v *fsm.View, out *metapb.ListSnapshotsReply) error {
	var volumes []uint64
	seen := map[uint64]bool{}
	v.AllSnapshots(func(s *fsmpb.Snapshot) bool {
		if volume := v.VolumeOf(s.File); !s.Deleting && !seen[volume] {
			seen[volume] = true
			volumes = append(volumes, volume)
		}
		return true
	})
	for _, id := range volumes {
		f, err := v.File(id)
		if err != nil {
			return err
		}
		if out.Snapshots = append(out.Snapshots, snapshotsOut(v, f)...); len(out.Snapshots) > maxList {
			return fmt.Errorf("there are more than %d snapshots; specify a volume: %w", maxList, fsm.ErrInvalid)
		}
	}
	return nil
}

// DeleteSnapshot hides a snapshot; package merge then merges its layer into the next one.
func (l *Leader) DeleteSnapshot(ctx context.Context, in *metapb.DeleteSnapshotRequest) (*metapb.DeleteSnapshotReply, error) {
	c := &fsmpb.DeleteSnapshot{Id: in.Id, Deferred: deferredAt(in.Defer)}
	if _, err := l.consensus.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_DeleteSnapshot{DeleteSnapshot: c}}); err != nil {
		return nil, Status(err)
	}
	l.reclaim()
	return &metapb.DeleteSnapshotReply{}, nil
}

// ProtectSnapshot protects a snapshot from being deleted, or ends that.
func (l *Leader) ProtectSnapshot(ctx context.Context, in *metapb.ProtectSnapshotRequest) (*metapb.ProtectSnapshotReply, error) {
	s, err := propose[*fsmpb.Snapshot](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_ProtectSnapshot{ProtectSnapshot: &fsmpb.ProtectSnapshot{
		Id: in.Id, Protected: in.Protected}}})
	if err != nil {
		return nil, Status(err)
	}
	out := &metapb.ProtectSnapshotReply{}
	err = l.View(func(v *fsm.View) error {
		out.Snapshot, _, err = describe(v, s)
		return err
	})
	return out, Status(err)
}

// OpenSnapshot describes a snapshot and its file to a client that wants to read it. Reading needs
// no lease, since nothing writes to a snapshot.
func (l *Leader) OpenSnapshot(ctx context.Context, in *metapb.OpenSnapshotRequest) (*metapb.OpenSnapshotReply, error) {
	if err := errors.Join(l.Verify(ctx), l.checkVerified()); err != nil {
		return nil, Status(err)
	}
	out := &metapb.OpenSnapshotReply{}
	err := l.View(func(v *fsm.View) error {
		s, err := findSnapshot(v, in)
		if err != nil {
			return err
		}
		described, f, err := describe(v, s)
		if err == nil && in.Child == 0 { // a clone has its own record, and its own acknowledgment
			err = loss.CheckRecorded(v, s.File)
		}
		if err != nil {
			return err
		}
		out.Snapshot, out.File, out.Servers, out.Masked = described, info(f), l.servers(v), fsm.IsMasked(v, s.File)
		if volume := v.LimitedTenantVolume(s.File); volume != nil {
			out.Limits = &metapb.ReadLimits{Volume: volume.ID, Attributes: fsm.AttributesOut(volume.Effective())}
		}
		return nil
	})
	return out, Status(err)
}

func findSnapshot(v *fsm.View, in *metapb.OpenSnapshotRequest) (*fsmpb.Snapshot, error) {
	switch {
	case in.Child != 0:
		return v.ParentOf(in.Child, in.Id)
	case len(in.Id) > 0:
		return v.Snapshot(in.Id)
	case in.Kept:
		return snapshotOrKept(v, in.Path, in.Name)
	}
	return snapshotAt(v, in.Path, in.Name)
}

// snapshotAt finds a volume's snapshot by its name, or its UUID's text.
func snapshotAt(v *fsm.View, path, name string) (*fsmpb.Snapshot, error) {
	if id, ok := fsm.ParseSnapshotID(name); ok {
		if s, err := v.Snapshot(id); err == nil && v.Path(s.File) == path { // its volume may be deleted
			return s, nil
		}
	}
	f, err := v.Lookup(path)
	if err != nil {
		return nil, err
	}
	return v.NamedSnapshot(f.ID, name)
}

// TakeScheduled takes a snapshot that a schedule asks for, of a file that a client has open.
func (l *Leader) TakeScheduled(ctx context.Context, in *metapb.SnapshotRequest, kinds uint32) error {
	_, err := l.snapshots.TakeScheduled(ctx, in, kinds)
	if err == nil || errors.Is(err, snapshots.ErrFlushing) { // it is taken
		l.Report(events.Event{Code: "snapshot-scheduled", What: "a scheduled snapshot was taken"}) // one line for all volumes
		return nil
	}
	return err
}

// ExpireSnapshot deletes a snapshot that its schedule does not keep any longer.
func (l *Leader) ExpireSnapshot(ctx context.Context, id []byte) error {
	_, err := l.DeleteSnapshot(ctx, &metapb.DeleteSnapshotRequest{Id: id})
	return err
}

// SetSchedule sets when snapshots of a file are taken.
func (l *Leader) SetSchedule(ctx context.Context, in *metapb.SetScheduleRequest) (*metapb.FileInfo, error) {
	f, err := propose[*fsm.File](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_SetSchedule{SetSchedule: &fsmpb.SetSchedule{Path: in.Path,
		Schedule: scheduleIn(in.Schedule)}}})
	if err != nil {
		return nil, Status(err)
	}
	return info(f), nil
}
