package admin_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/admin/views"
	"pstorage/backup/objects"
	"pstorage/backup/objects/objectstest"
	"pstorage/backup/repo"
	"pstorage/backup/retention"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/effort"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
)

// hookedStore lets a test fail or delay the requests for packs.
type hookedStore struct {
	objects.Store
	onPack atomic.Pointer[func() error]
}

func (s *hookedStore) hook(f func() error) { s.onPack.Store(&f) }

func (s *hookedStore) before(key string) error {
	if f := s.onPack.Load(); f != nil && *f != nil && strings.HasPrefix(key, "packs/") {
		return (*f)()
	}
	return nil
}

func (s *hookedStore) Put(ctx context.Context, key string, data []byte) error {
	if err := s.before(key); err != nil {
		return err
	}
	return s.Store.Put(ctx, key, data)
}

func (s *hookedStore) ReadAt(ctx context.Context, key string, p []byte, offset int64) error {
	if err := s.before(key); err != nil {
		return err
	}
	return s.Store.ReadAt(ctx, key, p, offset)
}

// once runs f at the next request for a pack.
func (s *hookedStore) once(f func()) {
	var done atomic.Bool
	s.hook(func() error {
		if !done.Swap(true) {
			f()
		}
		return nil
	})
}

func newRepository(t *testing.T) (*admin.Repository, *hookedStore) {
	store := &hookedStore{Store: objectstest.NewMemory()}
	return ok(admin.InitRepository(t.Context(), admin.RepositoryOptions{Store: store, Password: []byte("secret")})), store
}

func backUp(t *testing.T, c *admin.Client, r *admin.Repository, names ...string) views.Backup {
	t.Helper()
	return ok(c.CreateBackups(t.Context(), r, names, admin.CreateBackupOptions{}))[0].Backup
}

func contentsOf(t *testing.T, c *admin.Client, name string) []byte {
	v, client := openVolume(t, c, name)
	r := blocktest.Read(0, v.Size())
	blocktest.Must(t, v, r)
	check(client.Close())
	return r.Data
}

func contentsOfBackup(t *testing.T, r *admin.Repository, name string) []byte {
	file := filepath.Join(t.TempDir(), "image")
	ok(r.RestoreToFile(t.Context(), name, file, admin.RestoreFileOptions{}))
	return ok(os.ReadFile(file))
}

func wantSnapshots(t *testing.T, c *admin.Client, volume string, want int) {
	t.Helper()
	kept := slices.DeleteFunc(ok(c.ListSnapshots(t.Context(), volume)), func(s views.Snapshot) bool { return s.Labels[views.BackupLabel] == "" })
	if len(kept) != want {
		t.Errorf("%s has %d snapshots of backups, want %d: %+v", volume, len(kept), want, kept)
	}
}

func wantNotice(t *testing.T, notices []string, text string) {
	t.Helper()
	if !strings.Contains(strings.Join(notices, "\n"), text) {
		t.Errorf("no notice contains %q: %q", text, notices)
	}
}

func TestBackupsStayCorrectThroughTheLifeOfAVolume(t *testing.T) {
	effort.Slow(t)
	_, c := withVolume(t, 1)
	r, _ := newRepository(t)
	ctx, name := t.Context(), "demo"
	rollBack := func() { ok(c.Rollback(ctx, ok(c.PlanRollback(ctx, name+"@small")))) }
	made := map[string][]byte{}
	for _, step := range []struct {
		what   string
		change func()
		read   int64 // MiB
	}{
		{"first", func() { writeBlock(t, c, name, 0, 1); writeBlock(t, c, name, 1<<20, 2) }, 2},
		{"unchanged", func() { ok(c.TakeSnapshots(ctx, []string{name}, admin.SnapshotOptions{Name: "small"})) }, 0},
		{"written", func() { writeBlock(t, c, name, 4096, 3) }, 1},
		{"resized", func() { ok(c.ResizeVolume(ctx, name, 4<<20)); writeBlock(t, c, name, 3<<20, 4) }, 1},
		{"rolled back and resized", func() { rollBack(); ok(c.ResizeVolume(ctx, name, 4<<20)) }, 2},
		{"shrunk", rollBack, 2},
		{"renamed", func() { check(c.RenameVolume(ctx, name, "new")); name = "new"; writeBlock(t, c, name, 0, 5) }, 1},
		{"base deleted", func() {
			all := ok(c.ListSnapshots(ctx, name))
			check(c.DeleteSnapshots(ctx, ok(c.PlanDeleteSnapshots(ctx, all[len(all)-1].UUID))))
		}, 2},
		{"backup deleted", func() { check(r.DeleteBackups(ctx, ok(r.PlanDeleteBackups(ctx, name+"@latest")))) }, 2},
		{"recreated", func() {
			check(c.RemoveVolume(ctx, ok(c.PlanRemoveVolume(ctx, name))))
			ok(c.CreateVolume(ctx, name, smallVolume))
			writeBlock(t, c, name, 8192, 6)
		}, 1},
	} {
		step.change()
		b := backUp(t, c, r, name)
		made[b.ID] = contentsOf(t, c, name)
		if b.Read > step.read<<20 {
			t.Errorf("%s: read %d bytes, want at most %d MiB", step.what, b.Read, step.read)
		}
		wantSnapshots(t, c, name, 1)
	}
	list := ok(r.Backups(ctx))
	for _, b := range list {
		if !bytes.Equal(contentsOfBackup(t, r, b.At()), made[b.ID]) {
			t.Errorf("backup %d of %s differs from the volume", b.Sequence, b.Volume)
		}
	}
	if len(list) != len(made)-1 {
		t.Errorf("%d backups are listed", len(list))
	}
}

func TestAReusedSnapshotUUIDIsNoBase(t *testing.T) {
	_, c := withVolume(t, 1)
	r, _ := newRepository(t)
	ctx, o := t.Context(), admin.SnapshotOptions{Name: "s", UUID: "3fa1c09e-0000-4000-8000-000000000001"}
	ok(c.TakeSnapshots(ctx, []string{"demo"}, o))
	backUp(t, c, r, "demo@s")
	check(c.RemoveVolume(ctx, ok(c.PlanRemoveVolume(ctx, "demo"))))
	ok(c.CreateVolume(ctx, "demo", smallVolume))
	writeBlock(t, c, "demo", 0, 1)
	ok(c.TakeSnapshots(ctx, []string{"demo"}, o))
	if backUp(t, c, r, "demo"); !bytes.Equal(contentsOfBackup(t, r, "demo@latest"), contentsOf(t, c, "demo")) {
		t.Error("the backup is based on another snapshot")
	}
}

func TestTwoHostsBackUpOneVolumeAtOnce(t *testing.T) {
	effort.Slow(t)
	cluster, c := withVolume(t, 1)
	r, store := newRepository(t)
	writeBlock(t, c, "demo", 0, 1)
	backUp(t, c, r, "demo")
	writeBlock(t, c, "demo", 0, 2)
	before := contentsOf(t, c, "demo")
	store.once(func() {
		writeBlock(t, c, "demo", 1<<20, 3)
		backUp(t, cluster.NewClient(nil), r, "demo")
	})
	overtaken := backUp(t, c, r, "demo")
	if !bytes.Equal(contentsOfBackup(t, r, overtaken.At()), before) || !bytes.Equal(contentsOfBackup(t, r, "demo"), contentsOf(t, c, "demo")) {
		t.Error("a backup differs from its snapshot")
	}
	wantSnapshots(t, c, "demo", 1)
	if b := backUp(t, c, r, "demo"); b.Read != 0 {
		t.Errorf("the next backup read %d bytes", b.Read)
	}
}

func TestSnapshotsOfKilledBackupsDoNotPileUp(t *testing.T) {
	_, c := withVolume(t, 1)
	r, store := newRepository(t)
	writeBlock(t, c, "demo", 0, 1)
	leave := func(process string) {
		ok(c.TakeSnapshots(t.Context(), []string{"demo"}, admin.SnapshotOptions{Description: "taken by backup, process " + process,
			Labels: views.Labels{views.BackupLabel: r.ID().String()}}))
	}
	host := ok(c.ThisHost())
	leave("2147483647 of " + cmp.Or(host.ID, host.Name))
	backUp(t, c, r, "demo")
	wantSnapshots(t, c, "demo", 1)

	for range 4 {
		leave("1 of another host")
	}
	writeBlock(t, c, "demo", 0, 2)
	store.hook(func() error { return objects.ErrFull })
	if _, err := c.CreateBackups(t.Context(), r, []string{"demo"}, admin.CreateBackupOptions{}); !errors.Is(err, objects.ErrFull) {
		t.Errorf("got %v", err)
	}
	wantSnapshots(t, c, "demo", 3) // the base, and two that may belong to running backups
}

// refusingMeta refuses snapshots of one volume.
type refusingMeta struct {
	metapb.MetaClient
	path string
}

func (m refusingMeta) Snapshot(ctx context.Context, r *metapb.SnapshotRequest, _ ...grpc.CallOption) (*metapb.SnapshotReply, error) {
	if slices.Contains(r.GetPaths(), m.path) {
		return nil, status.Error(codes.FailedPrecondition, "too many snapshots")
	}
	return m.MetaClient.Snapshot(ctx, r)
}

func refusing(cluster *admintest.Cluster, volume string) *admin.Client {
	return cluster.NewClient(func(conn *admin.Conn) { conn.Meta = refusingMeta{conn.Meta, "/" + volume} })
}

func TestAFailingVolumeDoesNotLoseTheOtherBackups(t *testing.T) {
	cluster, c := withVolume(t, 1)
	r, _ := newRepository(t)
	ctx := t.Context()
	ok(c.CreateDirectory(ctx, "db", nil))
	for _, name := range []string{"db/a", "db/b", "db/c"} {
		ok(c.CreateVolume(ctx, name, smallVolume))
	}
	ok(c.SetLabels(ctx, "db/c", admin.LabelChange{Set: views.Labels{"env": "prod"}}))
	whole := backUp(t, c, r, "db", "db/a")
	results, err := refusing(cluster, "db/b").CreateBackups(ctx, r, []string{"missing", "db/"}, admin.CreateBackupOptions{})
	wantError(t, err, admin.NotFound, "2 of 4 backups failed")
	if a, other := results[1].Backup, results[3].Backup; whole.GroupSize != 3 || a.GroupSize != 3 || a.Group != other.Group || a.Group == whole.Group {
		t.Errorf("%+v", results)
	}
	wantSnapshots(t, c, "db/a", 1)

	plan := ok(r.PlanRestoreAll(ctx, "", false))
	wantNotice(t, plan.Warnings, "earlier ones are restored: db/a")
	if chosen := plan.Backups(); len(chosen) != 3 || slices.ContainsFunc(chosen, func(b views.Backup) bool { return b.Group != whole.Group }) {
		t.Errorf("%+v", chosen)
	}
	wantNotice(t, ok(r.PlanRestoreAll(ctx, "", true)).Warnings, "volumes db/a, db/c may be inconsistent with 1 other volume")
	if expired := ok(r.PlanRetention(ctx, admin.RetentionOptions{Policy: retention.Policy{Last: 1}})).Backups(); len(expired) > 0 {
		t.Errorf("retention splits the only complete group: %+v", expired)
	}

	results = ok(c.CreateBackups(ctx, r, nil, admin.CreateBackupOptions{Labels: []string{"env=prod"}}))
	if len(results) != 1 || results[0].Volume != "db/c" {
		t.Errorf("%+v", results)
	}
	_, err = c.CreateBackups(ctx, r, []string{""}, admin.CreateBackupOptions{})
	wantError(t, err, admin.Invalid, "a volume name is required")
}

// asSecondary returns a client to which a volume appears as part of a secondary mirror.
func asSecondary(t *testing.T, cluster *admintest.Cluster, volume string) (*admin.Client, *[]string) {
	intercept := func(ctx context.Context, method string, request, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, o ...grpc.CallOption) error {
		err := invoke(ctx, method, request, reply, cc, o...)
		if list, is := reply.(*mirrorpb.ListMirrorsReply); is {
			list.Mirrors = []*mirrorpb.Status{{Mirror: &mirrorpb.Mirror{Name: "m", Role: mirrorpb.Role_SECONDARY},
				Volumes: []*mirrorpb.Status_Volume{{Path: "/" + volume}}}}
		}
		return err
	}
	var notices []string
	c := admin.New(admin.Config{Root: t.TempDir(), Notify: func(n admin.Notice) { notices = append(notices, n.String()) },
		Dial: func(options ...client.Option) (*admin.Conn, error) {
			return cluster.Dial(append(options, client.WithDialOptions(grpc.WithChainUnaryInterceptor(intercept)))...)
		}})
	t.Cleanup(func() { c.Close() })
	return c, &notices
}

func TestADirectorySkipsTheVolumesOfASecondaryMirror(t *testing.T) {
	cluster, primary := withVolume(t, 1)
	r, _ := newRepository(t)
	ok(primary.CreateVolume(t.Context(), "local", smallVolume))
	c, notices := asSecondary(t, cluster, "demo")
	if b := backUp(t, c, r, "/"); b.Volume != "local" || b.GroupSize != 1 {
		t.Errorf("%+v", b)
	}
	wantNotice(t, *notices, "demo is not backed up")
	_, err := c.CreateBackups(t.Context(), r, []string{"demo"}, admin.CreateBackupOptions{})
	wantError(t, err, admin.Refused, "back it up at the primary site")
}

func TestTwoClustersShareARepositoryAndAVolumeName(t *testing.T) {
	effort.Slow(t)
	_, c := withVolume(t, 1)
	other, ctx := admintest.Start(t, 1).Admin, t.Context()
	r, _ := newRepository(t)
	ok(other.CreateVolume(ctx, "demo", smallVolume))
	writeBlock(t, c, "demo", 0, 1)
	writeBlock(t, other, "demo", 1<<20, 2)
	manual := backUp(t, c, r, "demo")
	var scheduled []views.Backup
	for _, from := range []*admin.Client{other, c, other, c} {
		b := ok(from.CreateBackups(ctx, r, []string{"demo"}, admin.CreateBackupOptions{Schedule: "nightly"}))[0].Backup
		if scheduled = append(scheduled, b); !bytes.Equal(contentsOfBackup(t, r, b.At()), contentsOf(t, from, "demo")) {
			t.Errorf("backup %d differs from the volume", b.Sequence)
		}
	}
	_, err := c.RestoreBackup(ctx, r, "demo", admin.RestoreOptions{To: "copy"})
	wantError(t, err, admin.Invalid, "several clusters")
	_, err = r.PlanRestoreAll(ctx, "", false)
	wantError(t, err, admin.Invalid, "several clusters")
	ok(c.RestoreBackup(ctx, r, "demo", admin.RestoreOptions{To: "copy", Cluster: views.ShortID(scheduled[0].ClusterID)}))
	wantBlock(t, c, "copy", 1<<20, 2)

	o := admin.RetentionOptions{Policy: retention.Policy{Last: 1}, Schedule: "nightly", Cluster: ok(c.BackupClusterID(ctx))}
	plan := ok(r.PlanRetention(ctx, o))
	if expired := plan.Backups(); len(expired) != 1 || expired[0].ID != scheduled[1].ID {
		t.Errorf("expired: %+v", expired)
	}
	check(r.DeleteBackups(ctx, plan))
	ok(r.Prune(ctx, repo.PruneOptions{}))
	if !bytes.Equal(contentsOfBackup(t, r, manual.At()), contentsOf(t, c, "demo")) {
		t.Error("the manual backup has changed")
	}
}

func TestSnapshotsOfBackupsDoNotBlockOtherOperations(t *testing.T) {
	_, c := withVolume(t, 1)
	r, _ := newRepository(t)
	ctx := t.Context()
	ok(c.CreateVolume(ctx, "other", smallVolume))
	ok(c.Clone(ctx, "other", []string{"clone"}, nil))
	backUp(t, c, r, "demo", "clone")
	kept := ok(c.ListSnapshots(ctx, "clone"))[0]
	takeSnapshot(t, c, "clone", "own") // without it, flattening would delete the other
	_, err := c.Flatten(ctx, "clone", admin.FlattenOptions{})
	wantError(t, err, admin.Refused, "pstorage snapshot delete "+kept.UUID)

	plan := ok(c.PlanRemoveVolume(ctx, "demo"))
	plan.KeepSnapshots = true // as the CSI driver does
	check(c.RemoveVolume(ctx, plan))
	if left := ok(c.AllSnapshots(ctx)); slices.ContainsFunc(left, func(s views.Snapshot) bool { return s.Kept }) {
		t.Errorf("left: %+v", left)
	}
}
