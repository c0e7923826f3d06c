package admin_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/itest/harness/eventually"
)

func wantTask(t *testing.T, got views.Task, state, text string) {
	t.Helper()
	if got.State != state || !strings.Contains(got.Output+got.Error, text) {
		t.Errorf("got %+v, want %s with %q", got, state, text)
	}
}

func TestBackupAndRestoreTasksKeepToWhatWasRequested(t *testing.T) {
	cluster, c := withVolume(t, 1)
	ctx := t.Context()
	cluster.Register("nas", "secret")
	writeBlock(t, c, "demo", 0, 1)
	ok(c.CreateVolume(ctx, "doomed", smallVolume))
	backup, doomed := ok(c.StartBackup(ctx, "", "demo")), ok(c.StartBackup(ctx, "nas", "doomed"))
	check(c.RemoveVolume(ctx, ok(c.PlanRemoveVolume(ctx, "doomed"))))
	check(c.RenameVolume(ctx, "demo", "doomed"))
	stop := cluster.StartWorker("front")
	wantTask(t, cluster.AwaitTask(backup.ID), views.TaskSucceeded, "created backup doomed@")
	wantTask(t, cluster.AwaitTask(doomed.ID), views.TaskFailed, "was deleted")
	stop()

	restore := func(to string) (views.Task, error) {
		return c.StartRestore(ctx, "nas", "doomed@latest", admin.StartRestoreOptions{To: to})
	}
	wantError(t, errorOnly(restore("")), admin.Exists, "never overwrites")
	ok(c.CreateDirectory(ctx, "dir", nil))
	pinned, unrecorded, taken, orphaned := ok(restore("pinned")), ok(restore("unrecorded")), ok(restore("taken")), ok(restore("dir/v"))
	r := ok(c.OpenRegistered(ctx, "nas"))
	ok(c.RestoreBackup(ctx, r, unrecorded.Backup, admin.RestoreOptions{To: "unrecorded"})) // as a worker that has crashed then
	ok(c.CreateVolume(ctx, "taken", smallVolume))
	check(c.RemoveVolume(ctx, ok(c.PlanRemoveVolume(ctx, "dir"))))
	writeBlock(t, c, "doomed", 0, 2)
	backUp(t, c, r, "doomed")
	cluster.StartWorker("front")
	for name, task := range map[string]views.Task{"pinned": pinned, "unrecorded": unrecorded} {
		task = cluster.AwaitTask(task.ID)
		wantTask(t, task, views.TaskSucceeded, "to "+name)
		wantBlock(t, c, name, 0, 1)
		if task.VolumeUUID != ok(c.Volume(ctx, name)).UUID {
			t.Errorf("the task has another volume: %+v", task)
		}
	}
	wantTask(t, cluster.AwaitTask(taken.ID), views.TaskFailed, "already exists")
	wantTask(t, cluster.AwaitTask(orphaned.ID), views.TaskFailed, "renamed or deleted")
}

func TestATaskFailsOnceNoHostCanOpenItsRepository(t *testing.T) {
	cluster, c := withVolume(t, 1)
	check(os.RemoveAll(cluster.Register("nas", "secret")))
	cluster.StartWorker("front")
	task := ok(c.StartBackup(t.Context(), "nas", "demo"))
	eventually.Succeeds(t, time.Minute, func() error {
		if task = ok(c.Task(t.Context(), task.ID)); task.Error == "" {
			return fmt.Errorf("%+v", task)
		}
		return nil
	})
	wantTask(t, task, views.TaskRunning, "does not exist")
	mds := cluster.NewClient(nil)
	cluster.Go(func(ctx context.Context) { mds.RunTasks(ctx, func() bool { return true }) })
	wantTask(t, cluster.AwaitTask(task.ID), views.TaskFailed, "does not exist")
}

func TestTheListOfTasksHasScheduledWork(t *testing.T) {
	cluster, c := withVolume(t, 1)
	ctx := t.Context()
	cluster.Register("nas", "secret")
	ok(c.SetBackupSchedule(ctx, "nightly", admin.BackupScheduleOptions{Paths: []string{"demo"}, Retention: views.BackupRetention{Daily: 1}}))
	requested := ok(c.StartBackup(ctx, "nas", "demo"))
	var backups []views.Task
	eventually.Succeeds(t, time.Minute, func() error {
		if backups = slices.DeleteFunc(ok(c.Tasks(ctx)), func(t views.Task) bool { return t.Kind != "backup" }); len(backups) != 2 {
			return fmt.Errorf("%+v", backups)
		}
		return nil
	})
	scheduled := ok(c.Task(ctx, backups[0].ID))
	if !scheduled.Scheduled || scheduled.State != views.TaskPending || scheduled.Created.IsZero() || backups[1].ID != requested.ID {
		t.Errorf("%+v", backups)
	}
	wantError(t, errorOnly(c.CancelTask(ctx, scheduled.ID)), admin.Refused, "schedule nightly")
}

func TestFlatteningDeletesOnlyTheSnapshotsOfBackups(t *testing.T) {
	cluster, c := withVolume(t, 1)
	ctx := t.Context()
	r, _ := newRepository(t)
	writeBlock(t, c, "demo", 0, 1)
	clones := []string{"command", "task", "snapped"}
	for _, name := range clones {
		ok(c.Clone(ctx, "demo", []string{name}, smallVolume.Attributes.Changeable()))
		writeBlock(t, c, name, 1<<20, 2)
	}
	backUp(t, c, r, clones...)
	takeSnapshot(t, c, "snapped", "mine")
	wantError(t, errorOnly(c.Flatten(ctx, "snapped", admin.FlattenOptions{})), admin.Refused, "2 snapshots")
	wantError(t, errorOnly(c.StartFlatten(ctx, "snapped")), admin.Refused, "2 snapshots")

	cluster.StartWorker("front")
	task := ok(c.StartFlatten(ctx, "task"))
	ok(c.Flatten(ctx, "command", admin.FlattenOptions{}))
	wantTask(t, cluster.AwaitTask(task.ID), views.TaskSucceeded, "")
	for _, name := range clones {
		if v := ok(c.Volume(ctx, name)); (v.Parent == "") == (name == "snapped") {
			t.Errorf("%+v", v)
		}
		wantBlock(t, c, name, 0, 1)
		wantBlock(t, c, name, 1<<20, 2)
	}
	backUp(t, c, r, "command")
	ok(c.RestoreBackup(ctx, r, "command", admin.RestoreOptions{To: "restored"}))
	wantBlock(t, c, "restored", 0, 1)
	wantBlock(t, c, "restored", 1<<20, 2)
}

func TestTasksBackUpAndRestoreADirectory(t *testing.T) {
	t.Parallel()
	cluster, m := startMounted(t)
	c, ctx := cluster.Admin, t.Context()
	cluster.Register("nas", "secret")
	cluster.StartWorker("front")
	m.mkdir("vm")
	m.put("vm/config", []byte("small"))
	m.put("vm/image", bytes.Repeat([]byte{1}, largeFile))
	for _, name := range []string{"vm/config", "vm/image", "vm"} {
		wantTask(t, cluster.AwaitTask(ok(c.StartBackup(ctx, "nas", name)).ID), views.TaskSucceeded, "created")
	}
	listings := slices.DeleteFunc(ok(ok(c.OpenRegistered(ctx, "nas")).Backups(ctx)), func(b views.Backup) bool { return !b.Directory })
	last := listings[len(listings)-1]
	tasks := map[string]views.Task{}
	for to, name := range map[string]string{"latest": "vm@latest", "named": last.At(), "unrecorded": "@" + last.ID} {
		if to == "unrecorded" { // as a worker that has crashed at the end
			restoreTo(t, c, ok(c.OpenRegistered(ctx, "nas")), name, to)
		}
		tasks[to] = ok(c.StartRestore(ctx, "nas", name, admin.StartRestoreOptions{To: to}))
	}
	for to, task := range tasks {
		wantTask(t, cluster.AwaitTask(task.ID), views.TaskSucceeded, "to "+to)
		m.wantTree(to, m.tree("vm"))
	}
}
