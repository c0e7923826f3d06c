package admin_test

import (
	"fmt"
	"strings"
	"testing"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/blockstore/blocktest"
)

func enableTrash(t *testing.T, c *admin.Client) {
	ok(c.SetAttributes(t.Context(), "/", admin.AttributeOptions{Values: attr.Values{"trash": "1d"}}))
}

func removeVolume(t *testing.T, c *admin.Client, name string) {
	plan := ok(c.PlanRemoveVolume(t.Context(), name))
	plan.Force = true
	check(c.RemoveVolume(t.Context(), plan))
}

func restoreTrash(t *testing.T, c *admin.Client, name, to string) ([]views.RestoredEntry, error) {
	plan, err := c.PlanRestoreTrash(t.Context(), name, admin.RestoreTrashOptions{To: to})
	if err != nil {
		return nil, err
	}
	return c.RestoreTrash(t.Context(), plan)
}

func wantTrash(t *testing.T, c *admin.Client, want string) {
	t.Helper()
	list := views.Map(ok(c.ListTrash(t.Context(), "")), func(e views.TrashEntry) string { return fmt.Sprint(e.ID, " ", e.Name, " ", e.Reason) })
	if got := strings.Join(list, ", "); got != want {
		t.Errorf("trash: %q, want %q", got, want)
	}
}

func TestADeletedVolumeComesBackWithItsDataSnapshotsAndUUID(t *testing.T) {
	cluster, c := withVolume(t, 1)
	ctx := t.Context()
	enableTrash(t, c)
	writeBlock(t, c, "demo", 0, 1)
	ok(c.TakeSnapshots(ctx, []string{"demo"}, admin.SnapshotOptions{Name: "s"}))
	writeBlock(t, c, "demo", 0, 2)
	plan := ok(c.PlanRemoveVolume(ctx, "demo"))
	if !strings.Contains(plan.Question(), "to the trash, where it stays for up to 24h") {
		t.Error(plan.Question())
	}
	check(c.RemoveVolume(ctx, plan))
	if all := ok(c.AllSnapshots(ctx)); len(all) > 0 {
		t.Errorf("%+v", all)
	}
	ok(c.CreateVolume(ctx, "demo", smallVolume))
	_, err := restoreTrash(t, c, "demo", "")
	wantError(t, err, admin.Exists, "restore to another name")
	removeVolume(t, c, "demo")
	check(cluster.RestartMeta(ctx))
	_, err = restoreTrash(t, c, "demo", "")
	wantError(t, err, admin.Refused, "trash-2")
	if got := ok(restoreTrash(t, c, "trash-1", ""))[0]; got.UUID != plan.Volume.UUID {
		t.Errorf("%+v", got)
	}
	wantBlock(t, c, "demo", 0, 2)
	ok(c.Clone(ctx, "demo@s", []string{"clone"}, nil))
	wantBlock(t, c, "clone", 0, 1)

	purge := ok(c.PlanPurgeTrash(ctx))
	removeVolume(t, c, "clone")
	check(c.PurgeTrash(ctx, purge))
	check(c.PurgeTrash(ctx, purge))
	wantTrash(t, c, "trash-3 clone deleted")
}

func TestAVolumeThatWasDeletedWhileOpenKeepsItsWrites(t *testing.T) {
	_, c := withVolume(t, 1)
	enableTrash(t, c)
	v, client := openVolume(t, c, "demo")
	blocktest.Must(t, v, blocktest.Write(0, blocktest.Bytes(1, 4096)))
	removeVolume(t, c, "demo")
	client.Close()
	ok(restoreTrash(t, c, "demo", "back"))
	wantBlock(t, c, "back", 0, 1)
}

func TestTheStateBeforeARollbackComesBackInPlaceOrAsAClone(t *testing.T) {
	_, c := withVolume(t, 1)
	ctx := t.Context()
	enableTrash(t, c)
	writeBlock(t, c, "demo", 0, 1)
	ok(c.TakeSnapshots(ctx, []string{"demo"}, admin.SnapshotOptions{Name: "s"}))
	writeBlock(t, c, "demo", 0, 2)
	ok(c.Rollback(ctx, ok(c.PlanRollback(ctx, "demo@s"))))
	writeBlock(t, c, "demo", 4096, 3)
	wantTrash(t, c, "trash-1 demo rolled-back")

	_, user := openVolume(t, c, "demo")
	_, err := restoreTrash(t, c, "demo", "")
	wantError(t, err, admin.Refused, "in use")
	check(user.Close())
	check(c.RenameVolume(ctx, "demo", "renamed"))
	ok(restoreTrash(t, c, "renamed", ""))
	wantBlock(t, c, "renamed", 0, 2)
	ok(restoreTrash(t, c, "renamed", "between"))
	wantBlock(t, c, "between", 0, 1)
	wantBlock(t, c, "between", 4096, 3)
	wantTrash(t, c, "")
}

func TestADeletedDirectoryComesBackAsAWhole(t *testing.T) {
	_, c := withVolume(t, 0)
	ctx := t.Context()
	ok(c.CreateDirectory(ctx, "d", attr.Values{"trash": "7d"}))
	for _, name := range []string{"d/a", "d/b"} {
		ok(c.CreateVolume(ctx, name, smallVolume))
		removeVolume(t, c, name)
	}
	removeVolume(t, c, "d")
	removeVolume(t, c, "demo")
	wantTrash(t, c, "trash-1 d/a deleted, trash-2 d/b deleted")
	if got := ok(restoreTrash(t, c, "d", "e")); len(got) != 2 || got[1].Name != "e/b" || got[1].Trash != "7d" {
		t.Errorf("%+v", got)
	}
}

func TestARestoreMixesNoDirectoriesOfOneName(t *testing.T) {
	_, c := withVolume(t, 0)
	for i, name := range []string{"d/first", "d/second", "d/third"} {
		ok(c.CreateDirectory(t.Context(), "d", attr.Values{"trash": "7d"}))
		ok(c.CreateVolume(t.Context(), name, smallVolume))
		removeVolume(t, c, name)
		for range 2 { // with the directory, and without it
			if _, err := c.PlanRestoreTrash(t.Context(), "d/", admin.RestoreTrashOptions{To: "e"}); (admin.CodeOf(err) == admin.Refused) != (i > 0) {
				t.Errorf("after %s: %v", name, err)
			}
			if _, err := c.Volume(t.Context(), "d"); err == nil {
				removeVolume(t, c, "d")
			}
		}
	}
}

func TestARestoredLUNIsALUNAgainOrIsHiddenFromNBD(t *testing.T) {
	c, ctx := withTarget(t).Admin, t.Context()
	enableTrash(t, c)
	lun := ok(c.PlanDeleteLUN(ctx, "t", 1))
	if !strings.Contains(lun.Question(), "to the trash") {
		t.Error(lun.Question())
	}
	ok(c.DeleteLUN(ctx, lun))
	if got := ok(restoreTrash(t, c, "trash-1", "")); got[0].Guard != "" || len(ok(c.Target(ctx, "t")).LUNs) != 1 {
		t.Errorf("%+v", got)
	}
	check(c.DeleteTarget(ctx, ok(c.PlanDeleteTarget(ctx, "t"))))
	if got := ok(restoreTrash(t, c, "trash-2", "disk")); got[0].Guard != "trash-guard-2" {
		t.Errorf("%+v", got)
	}
}

func TestNoPlanReliesOnATrashThatLacksSpace(t *testing.T) {
	v := views.Volume{Name: "db", Size: 512}
	v.Trash, v.TrashSeconds = "24h", 24*3600
	entries := []views.TrashEntry{{Name: "db", InPlace: true}}
	for _, low := range []bool{false, true} {
		for _, question := range []string{
			(&admin.RemoveVolumePlan{Volume: v, LowOnSpace: low}).Question(),
			(&admin.RollbackPlan{Snapshot: views.Snapshot{Volume: "db", Size: 512}, Volume: v, LowOnSpace: low}).Question(),
			(&admin.RestoreTrashPlan{Entries: entries, LowOnSpace: low}).Question(),
		} {
			promises := strings.Contains(question, "stays") || strings.Contains(question, "goes to the trash")
			if promises == low || strings.Contains(question, "may purge") != low {
				t.Errorf("low on space: %v; %s", low, question)
			}
		}
	}
}
