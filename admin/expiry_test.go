package admin_test

import (
	"os"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/meta/metapb"
	"pstorage/meta/services/backups"
)

func keeping(months uint32) admin.BackupScheduleOptions {
	return admin.BackupScheduleOptions{Paths: []string{"demo"}, Retention: views.BackupRetention{Monthly: months}}
}

func TestRetentionSparesRequestedBackupsAndThoseOfARemovedSchedule(t *testing.T) {
	cluster, c := withVolume(t, 1)
	ctx := t.Context()
	cluster.Register("r", "password")
	stop := cluster.StartWorker("host")
	for range 2 {
		ok(c.SetBackupSchedule(ctx, "s", keeping(1)))
		ok(c.RunBackupSchedule(ctx, "s", admin.RunScheduleOptions{}))
		check(c.RemoveBackupSchedule(ctx, "s"))
	}
	r := ok(c.OpenRegistered(ctx, "r"))
	defer r.Close()
	removed := ok(r.Backups(ctx))
	if plan := ok(c.PlanBackupSchedule(ctx, "s", keeping(1))); plan.Question() != "" {
		t.Errorf("a new schedule asks: %s", plan.Question())
	}
	ok(c.SetBackupSchedule(ctx, "s", keeping(1)))
	for range 2 {
		ok(c.RunBackupSchedule(ctx, "s", admin.RunScheduleOptions{}))
	}
	stop()
	job := ok(proto.Marshal(&metapb.PruneJob{Repository: "r", Retention: true}))
	check(c.BackupHandlers(admin.OpenRepository)[backups.PruneJobs].Run(ctx, job, nil))
	left := ok(r.Backups(ctx))
	for i, b := range left {
		if b.Sequence != left[0].Sequence+uint64(i) || left[0].Sequence > 1 || len(removed) < 2 || len(left) < len(removed)+2 {
			t.Fatalf("backups were deleted: %+v", left)
		}
	}
}

func TestChangesThatLetBackupsExpireListThem(t *testing.T) {
	cluster, c := withVolume(t, 1)
	ctx, directory := t.Context(), cluster.Register("r", "password")
	r := ok(c.OpenRegistered(ctx, "r"))
	defer r.Close()
	ok(c.SetBackupSchedule(ctx, "s", keeping(2)))
	ok(c.SetAppendOnly(ctx, "r", true))
	var made []views.Backup
	for range 2 {
		made = append(made, ok(c.CreateBackups(ctx, r, []string{"demo"}, admin.CreateBackupOptions{Schedule: "s"}))[0].Backup)
	}
	if question := ok(c.PlanBackupSchedule(ctx, "s", keeping(1))).Question(); question != "" {
		t.Errorf("nothing expires in an append-only repository: %s", question)
	}
	if question := ok(c.PlanEndAppendOnly(ctx, "r")).Question(); !strings.Contains(question, made[0].At()) || strings.Contains(question, made[1].At()) {
		t.Errorf("the end of append-only: %q", question)
	}

	ok(c.SetAppendOnly(ctx, "r", false))
	check(os.Rename(directory, t.TempDir()+"/unmounted"))
	if plan := ok(c.PlanBackupSchedule(ctx, "s", keeping(1))); plan.Unlisted == nil || plan.Question() == "" {
		t.Errorf("a shorter retention in an unreachable repository: %+v", plan)
	}
	if question := ok(c.PlanBackupSchedule(ctx, "s", keeping(3))).Question(); question != "" {
		t.Errorf("a longer retention: %s", question)
	}
	later := keeping(3)
	later.At = "02:00"
	if plan := ok(c.PlanBackupSchedule(ctx, "s", later)); plan.Question() == "" {
		t.Errorf("other periods in an unreachable repository: %+v", plan)
	}
}
