package target

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
)

// history is a cluster with a volume "/a" that has snapshots in two files.
type history struct {
	*cluster
	snapshots []*metapb.Snapshot
}

func newHistory() *history {
	h := &history{cluster: newCluster("/a")}
	h.add("of a former", 1, 7, false)
	h.add("one", 2, 1, false)
	h.add("", 2, 2, false)
	h.add("deleted", 2, 3, true)
	h.add("two", 2, 5, false)
	h.add("three", 2, 6, false)
	return h
}

func (h *history) add(name string, file uint64, layer uint32, deleting bool) {
	id := append(make([]byte, 15), byte(len(h.snapshots)+1))
	h.snapshots = append(h.snapshots, &metapb.Snapshot{Id: id, Path: "/a", File: file, Layer: layer, Name: name, Size: 1 << 20, Deleting: deleting})
}

// id returns the id of a snapshot, counted from 1.
func (h *history) id(no int) [16]byte { return [16]byte(h.snapshots[no-1].Id) }

// info describes that snapshot as Open does.
func (h *history) info(name string, no int) block.VolumeInfo {
	return block.VolumeInfo{Name: name, Size: 1 << 20, ID: h.id(no), ReadOnly: true}
}

func (h *history) OpenSnapshot(_ context.Context, r *metapb.OpenSnapshotRequest, _ ...grpc.CallOption) (*metapb.OpenSnapshotReply, error) {
	if !r.ReadsParent { // the volume might be a clone, or have been switched
		return nil, status.Error(codes.FailedPrecondition, "it is a clone, which this client is too old for")
	}
	for _, s := range h.snapshots {
		if r.Path == s.Path && (r.Name == s.Name || r.Name == uuid.UUID(s.Id).String()) && !s.Deleting {
			return &metapb.OpenSnapshotReply{Snapshot: s, File: h.files["/a"]}, nil
		}
	}
	return nil, status.Error(codes.NotFound, "no such snapshot")
}

func (h *history) ListSnapshots(context.Context, *metapb.ListSnapshotsRequest, ...grpc.CallOption) (*metapb.ListSnapshotsReply, error) {
	return &metapb.ListSnapshotsReply{Snapshots: h.snapshots}, nil
}

func TestOlderSnapshotsAreThoseOfAllStates(t *testing.T) {
	h := newHistory()
	v := newVolumes(h, h.open)
	for name, want := range map[string][]string{
		"a@three": {"two", "00000000-0000-0000-0000-000000000003", "one", "of a former"},
		"a@two":   {"00000000-0000-0000-0000-000000000003", "one", "of a former"}, "a@one": {"of a former"},
		"a@of a former": nil, "a": nil, "none": nil,
	} {
		older, err := v.Older(t.Context(), name)
		var got []string
		for _, s := range older {
			got = append(got, s.Name)
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %q, %v, want %q", name, got, err, want)
		}
	}
	if _, err := v.Older(t.Context(), "a@none"); !errors.Is(err, block.ErrNotFound) {
		t.Errorf("of a snapshot that is none: %v", err)
	}
}

func TestBothSnapshotsAreInUseWhileTheyAreCompared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory()
		v := newVolumes(h, h.open)
		var opened []*device
		v.openSnapshot = func(context.Context, string, string) (snapshot, error) {
			d := &device{Memory: block.NewMemory(1 << 20)}
			opened = append(opened, d)
			return frozenDevice{d}, nil
		}
		c, err := v.Since(t.Context(), h.info("a@two", 5), h.id(2))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := c.Changed(t.Context(), 0, 4096, 9); err != nil || !slices.Equal(got, []block.Change{{Length: 4096, Changed: true}}) {
			t.Errorf("changed: %v, %v", got, err)
		}
		time.Sleep(time.Minute)
		if len(opened) != 2 || opened[0].isClosed() || opened[1].isClosed() {
			t.Fatalf("%d opened, or closed while in use", len(opened))
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		for _, bad := range []block.VolumeInfo{h.info("a@two", 4), h.info("a", 5)} {
			if _, err := v.Since(t.Context(), bad, h.id(2)); !errors.Is(err, block.ErrNotFound) {
				t.Errorf("%v: %v", bad, err)
			}
		}
		if _, err := v.Since(t.Context(), h.info("a@two", 5), h.id(4)); !errors.Is(err, block.ErrNotFound) {
			t.Errorf("since a deleted one: %v", err)
		}
		time.Sleep(time.Minute)
		for i, d := range opened {
			if !d.isClosed() {
				t.Errorf("snapshot %d of %d is open still", i, len(opened))
			}
		}
		if err := v.Close(); err != nil {
			t.Error(err)
		}
	})
}

// The new snapshots would not show what was written between the last backup and the time when they
// were taken.
func TestSnapshotsThatAreRecreatedAreNotComparedInPlaceOfThoseFound(t *testing.T) {
	h := newHistory()
	v := newVolumes(h, h.open)
	v.openSnapshot = func(context.Context, string, string) (snapshot, error) {
		return frozenDevice{&device{Memory: block.NewMemory(1 << 20)}}, nil
	}
	older, err := v.Older(t.Context(), "a@three")
	if err != nil {
		t.Fatal(err)
	}
	d, info, err := v.Open(t.Context(), "a@three")
	if err != nil {
		t.Fatal(err)
	}
	for i, name := range []string{"two", "three"} {
		h.snapshots[4+i].Deleting = true
		h.add(name, 2, uint32(7+i), false)
	}
	if _, err := v.Since(t.Context(), info, older[0].ID); !errors.Is(err, block.ErrNotFound) {
		t.Errorf("others were compared: %v", err)
	}
	if err := errors.Join(d.Close(), v.Close()); err != nil {
		t.Error(err)
	}
}
