package clitest

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"pstorage/admin/views"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// SetSchedule stores the schedule.
func (f *FakeMeta) SetSchedule(_ context.Context, r *metapb.SetScheduleRequest, _ ...grpc.CallOption) (*metapb.FileInfo, error) {
	file, err := f.find(r.Path)
	if err != nil {
		return nil, err
	}
	if file.Schedule = r.Schedule; r.Schedule.Hourly+r.Schedule.Daily+r.Schedule.Weekly == 0 {
		file.Schedule = nil
	}
	return file, nil
}

const (
	GuideFirst  = "a1f54314-bc06-40c6-a587-965feb9d85bb"
	GuideSecond = "9c98b442-7482-4fd0-9c45-9259374ca84e"
)

// GuideTime is the time of the guide's first snapshot, 2014-04-11 13:16:51. Each later one follows
// after six seconds.
const GuideTime = 1397222211

// fakeSnapshots are the snapshots of a FakeMeta, the oldest first.
type fakeSnapshots struct {
	All      []*metapb.Snapshot
	Requests []*metapb.SnapshotRequest
	Flattens int // requests
}

// Snapshot takes snapshots as if each of the files were open.
func (f *FakeMeta) Snapshot(_ context.Context, r *metapb.SnapshotRequest, _ ...grpc.CallOption) (*metapb.SnapshotReply, error) {
	f.Snaps.Requests = append(f.Snaps.Requests, r)
	for _, path := range r.Paths {
		if f.Files[path] == nil && !strings.HasPrefix(path, "/iscsi/") {
			return nil, status.Errorf(codes.NotFound, "%s: no such file or directory", path)
		}
	}
	out := &metapb.SnapshotReply{}
	for i, path := range r.Paths {
		s := &metapb.Snapshot{Id: r.Ids[i], Path: path, Name: r.Name, Description: r.Description, Protected: r.Protected, Size: 10 << 30,
			CreatedUnix: GuideTime + 6*int64(len(f.Snaps.All)), Current: true}
		for _, before := range f.chain(path) {
			if r.Name != "" && before.Name == r.Name {
				return nil, status.Errorf(codes.AlreadyExists, "snapshot %s of %s: already exists", r.Name, path)
			}
			before.Current, s.Parent = false, before.Id
		}
		f.Snaps.All = append(f.Snaps.All, s)
		out.Snapshots = append(out.Snapshots, s)
	}
	return out, f.Err
}

func (f *FakeMeta) chain(path string) (out []*metapb.Snapshot) {
	for _, s := range f.Snaps.All {
		if s.Path == path {
			out = append(out, s)
		}
	}
	return out
}

func (f *FakeMeta) ListSnapshots(_ context.Context, r *metapb.ListSnapshotsRequest, _ ...grpc.CallOption) (*metapb.ListSnapshotsReply, error) {
	if r.All {
		return &metapb.ListSnapshotsReply{Snapshots: f.Snaps.All}, f.Err
	}
	if _, err := f.find(r.Path); err != nil && !strings.HasPrefix(r.Path, "/iscsi/") {
		return nil, status.Errorf(codes.NotFound, "%s: no such file or directory", r.Path)
	}
	return &metapb.ListSnapshotsReply{Snapshots: f.chain(r.Path)}, f.Err
}

// OpenSnapshot returns a copy, like an answer from the network.
func (f *FakeMeta) OpenSnapshot(_ context.Context, r *metapb.OpenSnapshotRequest, _ ...grpc.CallOption) (*metapb.OpenSnapshotReply, error) {
	if !r.ReadsParent { // the volume might be a clone, or have been switched
		return nil, status.Error(codes.FailedPrecondition, "it is a clone, which this client is too old for")
	}
	s, err := f.snapshot(r.Id, r.Path, r.Name)
	if err != nil {
		return nil, err
	}
	return &metapb.OpenSnapshotReply{Snapshot: proto.CloneOf(s)}, f.Err
}

// snapshot finds a snapshot by its id, or by its volume and its name or id there.
func (f *FakeMeta) snapshot(id []byte, path, name string) (*metapb.Snapshot, error) {
	named, _ := fsm.ParseSnapshotID(name)
	for _, s := range f.Snaps.All {
		if bytes.Equal(s.Id, id) || s.Path == path && (s.Name == name || bytes.Equal(s.Id, named)) {
			return s, nil
		}
	}
	return nil, status.Errorf(codes.NotFound, "%s@%s: no such snapshot", path, name)
}

func (f *FakeMeta) DeleteSnapshot(_ context.Context, r *metapb.DeleteSnapshotRequest, _ ...grpc.CallOption) (*metapb.DeleteSnapshotReply, error) {
	i := slices.IndexFunc(f.Snaps.All, func(s *metapb.Snapshot) bool { return bytes.Equal(s.Id, r.Id) })
	if i < 0 {
		return nil, status.Errorf(codes.NotFound, "snapshot %x: no such snapshot", r.Id)
	}
	if f.Snaps.All[i].Protected {
		return nil, status.Errorf(codes.FailedPrecondition, "snapshot %x: protected against deletion", r.Id)
	}
	f.Snaps.All = slices.Delete(f.Snaps.All, i, i+1)
	return &metapb.DeleteSnapshotReply{}, f.Err
}

func (f *FakeMeta) ProtectSnapshot(_ context.Context, r *metapb.ProtectSnapshotRequest, _ ...grpc.CallOption) (*metapb.ProtectSnapshotReply, error) {
	i := slices.IndexFunc(f.Snaps.All, func(s *metapb.Snapshot) bool { return bytes.Equal(s.Id, r.Id) })
	f.Snaps.All[i].Protected = r.Protected
	return &metapb.ProtectSnapshotReply{Snapshot: f.Snaps.All[i]}, f.Err
}

// Clone makes a clone, and records its parent.
func (f *FakeMeta) Clone(ctx context.Context, r *metapb.CloneRequest, _ ...grpc.CallOption) (*metapb.FileInfo, error) {
	f.cloning.Lock() // several are made at a time
	defer f.cloning.Unlock()
	if f.Err != nil {
		return nil, f.Err
	}
	s, err := f.snapshot(nil, r.Path, r.Snapshot)
	if err != nil {
		return nil, err
	}
	made, err := f.Create(ctx, &metapb.CreateRequest{Path: r.NewPath, Size: s.Size, Attributes: r.Attributes})
	if err == nil {
		made.Parent = parentOf(s)
		s.Clones = append(s.Clones, r.NewPath)
	}
	return made, err
}

// Flatten marks a clone.
func (f *FakeMeta) Flatten(_ context.Context, r *metapb.FlattenRequest, _ ...grpc.CallOption) (*metapb.FileInfo, error) {
	file, err := f.find(r.Path)
	if err != nil || file.Parent == nil {
		return file, err
	}
	f.Snaps.Flattens++
	file.Flattening = !r.Cancel
	return file, nil
}

// SwitchSnapshot switches a volume to a new file.
func (f *FakeMeta) SwitchSnapshot(_ context.Context, r *metapb.SwitchSnapshotRequest, _ ...grpc.CallOption) (*metapb.FileInfo, error) {
	s, err := f.snapshot(r.Id, "", "")
	if err != nil {
		return nil, err
	}
	file, err := f.find(s.Path)
	if err != nil {
		return nil, err
	}
	for _, other := range f.chain(s.Path) {
		other.Current = other == s
	}
	file.Id += 100
	file.Parent = parentOf(s)
	return file, nil
}

// parentOf returns the parent of a file that is made from a snapshot.
func parentOf(s *metapb.Snapshot) *metapb.ParentSnapshot {
	return &metapb.ParentSnapshot{Snapshot: s.Id, Path: s.Path, Name: cmp.Or(s.Name, views.NewSnapshot(s).UUID), Size: s.Size}
}
