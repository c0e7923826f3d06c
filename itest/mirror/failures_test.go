package mirror

import (
	"bytes"
	"context"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/backup/mirror"
	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/blockstore/files"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
)

// obstructed is a cluster in which checkpoints and snapshots fail on demand.
type obstructed struct {
	mirror.Cluster
	full, noSnapshots atomic.Bool
	cleared           atomic.Int32 // reports without an error
}

func (o *obstructed) Change(ctx context.Context, c *mirrorpb.Change) (*mirrorpb.Status, error) {
	if c.GetCheckpoint() != nil && o.full.Load() {
		return nil, status.Error(codes.ResourceExhausted, "out of space")
	}
	if c.GetCapture() != nil && o.noSnapshots.Load() {
		return nil, status.Error(codes.FailedPrecondition, "too many snapshots")
	}
	if r := c.GetReport(); r != nil && r.Error == "" && c.Revision != 0 {
		o.cleared.Add(1)
	}
	return o.Cluster.Change(ctx, c)
}

func (s *site) obstruct() *obstructed {
	o := &obstructed{Cluster: s.real}
	s.Cluster = o
	return o
}

// shows checks the state and the error of mirror m.
func (s *site) shows(state, reason string) {
	s.t.Helper()
	if m, err := s.admin.Mirror(s.t.Context(), "m"); err != nil || m.State != state || m.Error != reason {
		s.t.Errorf("%s: got %s, %q, %v; want %s, %q", s.name, m.State, m.Error, err, state, reason)
	}
}

func TestBothSitesShowWhyATransferIsBlocked(t *testing.T) {
	t.Parallel()
	east, west := pairedSites(t)
	sender, receiver := east.obstruct(), west.obstruct()
	id := east.createMirror("m", mib, "db")
	east.write("db", 0, blocktest.Bytes(1, 64*kib))
	retry := func() error { return east.Replicate(t.Context(), id, func(int64, int64) {}) }

	receiver.full.Store(true)
	for range 2 {
		if err := retry(); status.Code(err) != codes.ResourceExhausted {
			t.Fatal(err)
		}
		east.shows(mirrorpb.StateFailed, "peer west: out of space")
		west.shows(mirrorpb.StateFailed, "east reports: peer west: out of space")
	}
	if sender.cleared.Load() > 0 {
		t.Error("an attempt has cleared the error before it failed too, which restarts the alert")
	}
	receiver.full.Store(false)
	east.must(retry())
	east.shows(mirrorpb.StateOK, "")
	west.shows(mirrorpb.StateOK, "")

	sender.noSnapshots.Store(true)
	_ = east.sync(id)
	west.shows(mirrorpb.StateFailed, "east reports: too many snapshots")
	sender.noSnapshots.Store(false)
	east.must(retry())
	west.shows(mirrorpb.StateOK, "")
}

func TestAMountRefusesToOpenASecondaryVolume(t *testing.T) {
	t.Parallel()
	east, west := pairedSites(t)
	id := east.createMirror("m", mib, "db")
	east.must(east.sync(id))
	conn, err := west.admin.Conn()
	west.must(err)
	file, err := conn.Meta.Lookup(t.Context(), &metapb.LookupRequest{Path: "/db"})
	west.must(err)
	mount := files.NewClient(files.Config{Meta: conn.Client, Identity: blockstore.Identity{ID: [16]byte{1}}, Mount: true, Wait: time.Hour})
	defer mount.Close()
	for _, open := range []func(context.Context, files.ID) (files.File, error){mount.Open, mount.OpenForReading} {
		if _, err := open(t.Context(), files.ID(file.Id)); files.Errno(err) != syscall.EBUSY || !strings.Contains(err.Error(), "not primary") {
			t.Errorf("got %v", err)
		}
	}
	west.must(west.Promote(t.Context(), id, true))
	f, err := mount.Open(t.Context(), files.ID(file.Id))
	west.must(err)
	west.must(f.Close())
}

func TestClonesDiscardsAndRollbacksAreReplicated(t *testing.T) {
	t.Parallel()
	east, west := pairedSites(t)
	ctx := t.Context()
	snapshot := func(volume, name string) {
		_, err := east.admin.TakeSnapshots(ctx, []string{volume}, admin.SnapshotOptions{Name: name})
		east.must(err)
	}
	_, err := east.admin.CreateVolume(ctx, "image", admin.VolumeOptions{Size: 3 * mib})
	east.must(err)
	east.write("image", mib/2, blocktest.Bytes(1, mib))
	snapshot("image", "gold")
	_, err = east.admin.Clone(ctx, "image@gold", []string{"db"}, nil)
	east.must(err)
	snapshot("db", "early")
	id := east.mirrorVolumes("m", "db")
	rollBack := func(name string) {
		plan, err := east.admin.PlanRollback(ctx, "db@"+name)
		east.must(err)
		_, err = east.admin.Rollback(ctx, plan)
		east.must(err)
	}
	discard := func(d block.Device) { blocktest.Must(t, d, blocktest.Zero(block.Discard, mib, mib)) }
	for i, change := range []func(){
		func() { east.write("db", 2*mib, blocktest.Bytes(2, 64*kib)) },
		func() { east.must(east.use("db", discard)); snapshot("db", "late") },
		func() { rollBack("early") },
		func() { east.write("db", 0, blocktest.Bytes(3, 4*kib)); rollBack("late") },
	} {
		change()
		east.must(east.sync(id))
		if !bytes.Equal(west.readSnapshot("db", mirrorpb.SnapshotName(west.record(id).Base.Id)), east.read("db")) {
			t.Fatalf("the sites differ after change %d", i)
		}
	}
}
