package admin_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/blockstore/blocktest"
	"pstorage/blockstore/files"
	"pstorage/itest/harness/effort"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/services/backups"
)

const largeFile = files.MaxSmall + 4321

func restoreTo(t *testing.T, c *admin.Client, r *admin.Repository, name, to string) views.Restored {
	t.Helper()
	return ok(c.RestoreBackup(t.Context(), r, name, admin.RestoreOptions{To: to}))
}

// The writer counts up in a large file, a second one that it replaces, and a small one, in this
// order.
func TestADirectoryIsBackedUpAtOneInstantWhileItChanges(t *testing.T) {
	t.Parallel()
	cluster, m := startMounted(t)
	c := cluster.Admin
	r, _ := newRepository(t)
	m.mkdir("vm")
	counter := func(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }
	step := func(n uint64) {
		m.write(m.id("vm/image"), 0, counter(n))
		m.put("vm/log", append(counter(n), make([]byte, largeFile)...))
		m.put("vm/config", counter(n))
	}
	m.put("vm/image", make([]byte, largeFile))
	step(0)
	var writer sync.WaitGroup
	writing, stop := context.WithCancel(t.Context())
	defer stop()
	writer.Go(func() {
		for n := uint64(1); writing.Err() == nil; n++ {
			step(n)
		}
	})
	var made []string
	for range effort.Seeds(t, 12) {
		made = append(made, backUpDirectory(t, c, r, "vm"))
	}
	stop()
	writer.Wait()
	for i, name := range made {
		to := fmt.Sprint("copy", i)
		restoreTo(t, c, r, name, to)
		read := func(file string) uint64 { return binary.BigEndian.Uint64(m.read(to + "/" + file)) }
		if image, log, config := read("image"), read("log"), read("config"); image < log || log < config || image > config+1 {
			t.Errorf("%s has a state that never existed: %d, %d, %d", name, image, log, config)
		}
	}
}

func TestFilesCanBeReplacedAndDeletedDuringAndAfterABackup(t *testing.T) {
	effort.Slow(t)
	for _, trash := range []string{"off", "24h"} {
		t.Run("trash "+trash, func(t *testing.T) { changeFilesDuringABackup(t, trash) })
	}
}

func changeFilesDuringABackup(t *testing.T, trash string) {
	t.Parallel()
	cluster, m := startMounted(t)
	c, ctx := cluster.Admin, t.Context()
	ok(c.SetAttributes(ctx, "/", admin.AttributeOptions{Values: attr.Values{"trash": trash}}))
	r, store := newRepository(t)
	m.mkdir("ct")
	for i, name := range []string{"a", "deleted", "renamed", "replaced"} {
		m.put("ct/"+name, blocktest.Bytes(uint64(i), largeFile))
	}
	m.put("ct/small", []byte("memory=1"))
	before := m.tree("ct")
	store.once(func() {
		m.remove("ct/deleted", files.Regular)
		m.move("ct/renamed", "ct/other", files.Replace)
		m.put("ct/replaced", blocktest.Bytes(9, largeFile))
	})
	restoreTo(t, c, r, backUpDirectory(t, c, r, "ct"), "copy")
	m.wantTree("copy", before)

	m.put("ct/a", []byte("short"))
	m.put("ct/small", []byte("memory=2"))
	m.remove("ct/other", files.Regular)
	if left, pending := ok(c.AllSnapshots(ctx)), ok(c.ListPending(ctx, "")); len(left)+len(pending) > 0 {
		t.Errorf("the backup has left %+v and %+v", left, pending)
	}
}

func TestARestoreResumesAndNeverMixesTwoStatesOfADirectory(t *testing.T) {
	t.Parallel()
	cluster, m := startMounted(t)
	c, ctx := cluster.Admin, t.Context()
	r, store := newRepository(t)
	m.mkdir("ct")
	m.mkdir("ct/101")
	m.put("ct/101/image", blocktest.Bytes(1, largeFile))
	m.put("ct/101/config", []byte("old"))
	before := m.tree("ct/101")
	backUpDirectory(t, c, r, "ct")

	m.remove("ct/101/image", files.Regular)
	m.put("ct/101/config", []byte("new"))
	live := m.tree("ct/101")
	_, err := c.RestoreBackup(ctx, r, "ct/101", admin.RestoreOptions{})
	wantError(t, err, admin.Exists, "ct/101/config already exists")
	m.wantTree("ct/101", live)
	if got := contentsOfBackup(t, r, "ct/101/config"); string(got) != "old" {
		t.Errorf("the file has %q", got)
	}
	if restoreTo(t, c, r, "ct/101/config", "single"); string(m.read("single")) != "old" {
		t.Errorf("the restored file has %q", m.read("single"))
	}

	m.remove("ct/101/config", files.Regular)
	m.remove("ct/101", files.Folder)
	backUpDirectory(t, c, r, "ct")
	store.hook(func() error {
		if _, err := c.Volume(ctx, "ct/101/image"); err == nil {
			return errors.New("link down")
		}
		return nil
	})
	_, err = c.RestoreBackup(ctx, r, "ct/101", admin.RestoreOptions{})
	wantError(t, err, admin.Failed, "resume")
	store.hook(nil)
	for range 2 {
		restoreTo(t, c, r, "ct/101", "")
		m.wantTree("ct/101", before)
	}
}

func TestAScheduleBacksUpFilesTogetherAndTheirExportsComeBack(t *testing.T) {
	t.Parallel()
	cluster, m := startMounted(t)
	s, ctx := newJobSite(t, cluster), t.Context()
	m.mkdir("site")
	m.mkdir("site/ct")
	m.put("site/ct/image", blocktest.Bytes(1, largeFile))
	m.put("site/ct/DiskDescriptor.xml", []byte("<disk/>"))
	for _, name := range []string{"site/ct/beside", "site/alone"} {
		ok(s.CreateVolume(ctx, name, smallVolume))
	}
	export := &metapb.Export{Name: "guest", Path: "/site/ct/DiskDescriptor.xml", Clients: []string{"192.0.2.1"}}
	ok(ok(s.Conn()).Meta.SetExport(ctx, &metapb.SetExportRequest{Export: export}))
	ok(s.SetBackupSchedule(ctx, "nightly", admin.BackupScheduleOptions{Paths: []string{"site"}, Retention: views.BackupRetention{Daily: 7}}))

	job := &metapb.BackupJob{Schedule: &metapb.BackupSchedule{Name: "nightly", Repository: "r"}, Volumes: []*metapb.BackupOutcome{{Volume: "site/"}}}
	clusterID := uuid.MustParse(ok(s.BackupClusterID(ctx)))
	job.Volumes[0].Uuid = fsm.DirectoryUUID(clusterID[:], uint64(m.id("site")))
	check(s.run(ctx, backups.BackupJobs, job))
	names := views.Map(ok(s.repo.Backups(ctx, "site")), func(b views.Backup) string { return b.Volume })
	if got := strings.Join(names, " "); got != "site/ site/ct/beside site/ct/image" {
		t.Errorf("the job has backed up %s", got)
	}

	recovered, other := startMounted(t)
	ok(recovered.Admin.RestoreAll(ctx, ok(s.repo.PlanRestoreAll(ctx, "", false)), admin.RestoreAllOptions{}))
	other.wantTree("site/ct", m.tree("site/ct"))
	if exports := ok(recovered.Admin.NBDExports(ctx)); len(exports) != 1 || exports[0].Name != "guest" || len(exports[0].Clients) != 1 {
		t.Errorf("exports: %+v", exports)
	}
	if labels := ok(recovered.Admin.Volume(ctx, "site/ct/image")).Labels; labels[metapb.ScheduleLabel] != "nightly" {
		t.Errorf("nothing recalls the schedule: %v", labels)
	}
}

func TestAReusedNameIsAmbiguous(t *testing.T) {
	_, c := withVolume(t, 1)
	r, _ := newRepository(t)
	ctx := t.Context()
	writeBlock(t, c, "demo", 0, 1)
	original, first := contentsOf(t, c, "demo"), backUp(t, c, r, "demo")
	check(c.RemoveVolume(ctx, ok(c.PlanRemoveVolume(ctx, "demo"))))
	ok(c.CreateVolume(ctx, "demo", smallVolume))
	backUp(t, c, r, "demo")

	_, err := c.RestoreBackup(ctx, r, "demo", admin.RestoreOptions{To: "copy"})
	wantError(t, err, admin.Invalid, first.At())
	if !bytes.Equal(contentsOfBackup(t, r, "demo@"+first.VolumeUUID), original) || bytes.Equal(contentsOfBackup(t, r, "demo@latest"), original) {
		t.Error("a UUID or latest selects the other volume")
	}
	_, err = r.Before(first.Created).PlanRestoreAll(ctx, "", false)
	wantError(t, err, admin.NotFound, "from before")
	if plan := ok(r.Before(time.Now().Add(time.Hour)).PlanRestoreAll(ctx, "", false)); len(plan.Backups()) != 1 {
		t.Errorf("planned %+v", plan.Backups())
	}
}

func TestANewerBackupOfASubdirectoryIsNotMixedIn(t *testing.T) {
	t.Parallel()
	cluster, m := startMounted(t)
	r, _ := newRepository(t)
	m.mkdir("vm")
	m.mkdir("vm/top")
	m.put("vm/base.qcow2", blocktest.Bytes(1, largeFile))
	m.put("vm/top/overlay", blocktest.Bytes(2, largeFile))
	backUpDirectory(t, cluster.Admin, r, "vm")
	before := m.tree("vm")
	m.put("vm/top/overlay", blocktest.Bytes(3, largeFile))
	backUpDirectory(t, cluster.Admin, r, "vm/top")

	restoreTo(t, cluster.Admin, r, "vm", "copy")
	m.wantTree("copy", before)
	file := filepath.Join(t.TempDir(), "base.qcow2")
	ok(r.RestoreToFile(t.Context(), "vm/base.qcow2", file, admin.RestoreFileOptions{}))
	if !bytes.Equal(ok(os.ReadFile(file)), m.read("vm/base.qcow2")) {
		t.Error("the file was converted")
	}
}

// replaceVolume deletes a volume if it exists, and creates another one of that name.
func replaceVolume(t *testing.T, c *admin.Client, name string, seed uint64) []byte {
	t.Helper()
	if plan, err := c.PlanRemoveVolume(t.Context(), name); err == nil {
		check(c.RemoveVolume(t.Context(), plan))
	}
	ok(c.CreateVolume(t.Context(), name, smallVolume))
	writeBlock(t, c, name, 0, seed)
	return contentsOf(t, c, name)
}

func TestAVolumeThatTookItsNameAfterTheBackupOfTheDirectoryIsRecovered(t *testing.T) {
	t.Parallel()
	cluster, m := startMounted(t)
	c, ctx := cluster.Admin, t.Context()
	r, _ := newRepository(t)
	m.mkdir("vm")
	m.put("vm/config", []byte("memory=1"))
	deleted := replaceVolume(t, c, "vm/disk", 1)
	listing := backUpDirectory(t, c, r, "vm")
	first := ok(r.Backups(ctx, "vm/disk"))[0]
	current := replaceVolume(t, c, "vm/disk", 2)
	backUp(t, c, r, "vm/disk")

	recovered, _ := startMounted(t)
	plan := ok(r.PlanRestoreAll(ctx, "", false))
	ok(recovered.Admin.RestoreAll(ctx, plan, admin.RestoreAllOptions{}))
	if !bytes.Equal(contentsOf(t, recovered.Admin, "vm/disk"), current) {
		t.Error("the recovery has the deleted volume")
	}
	if warnings := strings.Join(plan.Warnings, "\n"); !strings.Contains(warnings, first.At()) || !strings.Contains(warnings, "different instants") {
		t.Errorf("warnings: %s", warnings)
	}
	if restoreTo(t, c, r, listing, "then"); !bytes.Equal(contentsOf(t, c, "then/disk"), deleted) {
		t.Errorf("%s is restored with a volume that it never had", listing)
	}
}

func TestARestoredVolumeContinuesOnlyItsOriginal(t *testing.T) {
	_, c := withVolume(t, 1)
	r, _ := newRepository(t)
	ctx := t.Context()
	restoreInPlace := func(b views.Backup) {
		check(c.RemoveVolume(ctx, ok(c.PlanRemoveVolume(ctx, "demo"))))
		restoreTo(t, c, r, b.At(), "")
		backUp(t, c, r, "demo")
	}
	first := backUp(t, c, r, "demo")
	restoreInPlace(first)
	restoreTo(t, c, r, "demo", "copy")

	replaceVolume(t, c, "demo", 2)
	unrelated := backUp(t, c, r, "demo")
	restoreInPlace(first)
	_, err := c.RestoreBackup(ctx, r, "demo", admin.RestoreOptions{To: "other"})
	wantError(t, err, admin.Invalid, unrelated.At())
}

func TestADirectoryThatTookTheNameOfAVolumeOrFileIsRecovered(t *testing.T) {
	t.Parallel()
	effort.Slow(t)
	cluster, m := startMounted(t)
	c, ctx := cluster.Admin, t.Context()
	r, _ := newRepository(t)
	m.mkdir("d")
	m.put("d/config", []byte("kept"))
	m.put("d/file", []byte("replaced"))
	replaceVolume(t, c, "d/volume", 1)
	backUpDirectory(t, c, r, "d")
	check(c.RemoveVolume(ctx, ok(c.PlanRemoveVolume(ctx, "d/volume"))))
	m.remove("d/file", files.Regular)
	want := map[string][]byte{}
	for i, directory := range []string{"d/volume", "d/file"} {
		m.mkdir(directory)
		want[directory+"/v"] = replaceVolume(t, c, directory+"/v", uint64(i))
		backUp(t, c, r, directory+"/v")
	}

	recovered, other := startMounted(t)
	plan := ok(r.PlanRestoreAll(ctx, "", false))
	ok(recovered.Admin.RestoreAll(ctx, plan, admin.RestoreAllOptions{}))
	for name, data := range want {
		if !bytes.Equal(contentsOf(t, recovered.Admin, name), data) {
			t.Errorf("%s has other data", name)
		}
	}
	if warnings := strings.Join(plan.Warnings, "\n"); strings.Count(warnings, "is not restored") != 2 || string(other.read("d/config")) != "kept" {
		t.Errorf("warnings: %s", warnings)
	}
}

func TestARecoveryDoesNotCallADeletedVolumeInconsistent(t *testing.T) {
	t.Parallel()
	cluster, m := startMounted(t)
	c, ctx := cluster.Admin, t.Context()
	r, _ := newRepository(t)
	m.mkdir("d")
	m.put("d/config", []byte("kept"))
	replaceVolume(t, c, "d/kept", 1)
	replaceVolume(t, c, "d/deleted", 2)
	backUpDirectory(t, c, r, "d")
	check(c.RemoveVolume(ctx, ok(c.PlanRemoveVolume(ctx, "d/deleted"))))
	backUpDirectory(t, c, r, "d")
	if warnings := ok(r.PlanRestoreAll(ctx, "", false)).Warnings; len(warnings) != 1 || !strings.Contains(warnings[0], "had been deleted") {
		t.Errorf("warnings: %q", warnings)
	}
}

func TestEveryAcceptedNameIsBackedUpAndRestored(t *testing.T) {
	t.Parallel()
	cluster, m := startMounted(t)
	c, ctx := cluster.Admin, t.Context()
	r, _ := newRepository(t)
	m.mkdir("d")
	for i, name := range []string{"\u202adata\u202c", "next\u0085line", "-", `a\"<b> `, "\u2028\ufffd"} {
		m.put("d/"+name, blocktest.Bytes(uint64(i), []int{largeFile, 9}[i%2]))
	}
	m.mkdir("d/me@home")
	want := replaceVolume(t, c, "d/me@home/\u2066v", 1)
	backUpDirectory(t, c, r, "d")
	if result := ok(r.Check(ctx, repo.CheckOptions{})); len(result.Problems) > 0 {
		t.Error(result.Problems)
	}
	restoreTo(t, c, r, "d", "\u202bcopy")
	m.wantTree("\u202bcopy", m.tree("d"))
	if !bytes.Equal(contentsOfBackup(t, r, "d/me@home/\u2066v"), want) {
		t.Error("the volume differs")
	}
	_, err := r.PlanDeleteBackups(ctx, "d/me@home/\u2066v")
	wantError(t, err, admin.Invalid, "specify the backup")
}

func TestANewTenantGetsNothingOfTheFormerOne(t *testing.T) {
	t.Parallel()
	cluster, m := startMounted(t)
	c, ctx := cluster.Admin, t.Context()
	r, _ := newRepository(t)
	m.mkdir("slot")
	m.put("slot/notes", []byte("private"))
	replaceVolume(t, c, "slot/payroll", 1)
	backUpDirectory(t, c, r, "slot")
	m.move("slot", "left", files.Replace)
	m.mkdir("slot")
	replaceVolume(t, c, "slot/web", 2)
	backUp(t, c, r, "slot/web")

	plan := ok(r.PlanRestoreAll(ctx, "", false))
	if chosen := plan.Backups(); len(chosen) != 1 || chosen[0].Volume != "slot/web" {
		t.Errorf("planned %+v", chosen)
	}
	wantNotice(t, plan.Warnings, "slot/payroll")
	wantRefusal := func(c *admin.Client, name string) {
		t.Helper()
		_, err := c.RestoreBackup(ctx, r, name, admin.RestoreOptions{})
		wantError(t, err, admin.Refused, "another tenant")
	}
	addTenant := func(c *admin.Client) {
		_, _, err := c.CreateAPIToken(ctx, "new", admin.APITokenOptions{Role: admin.RoleViewer, Directory: "slot"})
		check(err)
	}

	recovered := admintest.Start(t, 1).Admin
	ok(recovered.RestoreAll(ctx, plan, admin.RestoreAllOptions{}))
	wantRefusal(recovered, "slot/payroll")
	wantRefusal(recovered, "slot/notes")
	second := admintest.Start(t, 1)
	again := backUp(t, recovered, r, "slot/web")
	ok(second.Admin.RestoreAll(ctx, ok(r.PlanRestoreAll(ctx, again.ClusterID, false)), admin.RestoreAllOptions{}))
	wantRefusal(second.Admin, "slot/payroll")
	check(r.DeleteBackups(ctx, ok(r.PlanDeleteBackups(ctx, again.At()))))
	addTenant(recovered)
	check(recovered.RemoveVolume(ctx, ok(recovered.PlanRemoveVolume(ctx, "slot/web"))))
	wantRefusal(recovered, "slot/payroll")

	addTenant(c)
	wantRefusal(c, "slot/payroll")
	wantRefusal(c, "slot/notes")
	check(c.RemoveVolume(ctx, ok(c.PlanRemoveVolume(ctx, "slot/web"))))
	restoreTo(t, c, r, "slot/web", "")
	restoreTo(t, c, r, "slot/payroll", "slot/payroll")
	wantNotice(t, cluster.Notices(), "slot may not be the directory that was backed up")
}

func TestADirectoryWithoutBackupsGetsThoseOfItsNameOnlyIfItIsNamed(t *testing.T) {
	t.Parallel()
	cluster, m := startMounted(t)
	c, ctx := cluster.Admin, t.Context()
	cluster.Register("nas", "secret")
	r := ok(c.OpenRegistered(ctx, "nas"))
	m.mkdir("slot")
	m.mkdir("slot/empty")
	m.put("slot/notes", []byte("private"))
	backUpDirectory(t, c, r, "slot")
	plan := ok(r.PlanRestoreAll(ctx, "", false))
	restoreAll := func(c *admin.Client, into ...string) error {
		return errorOnly(c.RestoreAll(ctx, plan, admin.RestoreAllOptions{Into: into}))
	}

	m.move("slot", "left", files.Replace)
	check(restoreAll(c))
	check(restoreAll(c)) // no volume tells that the restore has created the directory
	m.wantTree("slot", m.tree("left"))
	m.move("slot", "restored", files.Replace)
	m.mkdir("slot")
	check(restoreAll(c)) // nothing suggests a tenant
	ok(c.Volume(ctx, "slot/notes"))
	m.move("slot", "recreated", files.Replace)
	m.mkdir("slot")
	ok(c.SetQuota(ctx, "slot", 1<<30))
	wantError(t, restoreAll(c), admin.Refused, "--into")
	wantError(t, errorOnly(c.RestoreBackup(ctx, r, "slot", admin.RestoreOptions{})), admin.Refused, "with --to")
	wantError(t, errorOnly(c.StartRestore(ctx, "nas", "slot", admin.StartRestoreOptions{})), admin.Refused, `with the field "name"`)
	wantError(t, errorOnly(c.Volume(ctx, "slot/notes")), admin.NotFound, "notes")
	check(restoreAll(c, "slot"))
	ok(c.Volume(ctx, "slot/notes"))

	other := admintest.Start(t, 1).Admin
	ok(other.CreateDirectory(ctx, "slot", nil))
	ok(other.CreateVolume(ctx, "slot/web", smallVolume))
	wantError(t, restoreAll(other), admin.Refused, "another tenant")
	check(other.RemoveVolume(ctx, ok(other.PlanRemoveVolume(ctx, "slot/web"))))
	_, _, err := other.CreateAPIToken(ctx, "new", admin.APITokenOptions{Role: admin.RoleViewer, Directory: "slot"})
	check(err)
	wantError(t, restoreAll(other, "/"), admin.Refused, "another tenant")
	check(restoreAll(other, "slot"))
}

func TestARecreatedDirectoryWithoutATenantGetsItsVolumesBack(t *testing.T) {
	t.Parallel()
	cluster, m := startMounted(t)
	c, ctx := cluster.Admin, t.Context()
	r, _ := newRepository(t)
	recreate := func(old string) {
		m.move("vms", old, files.Replace)
		m.mkdir("vms")
		m.mkdir("vms/a")
	}
	m.mkdir("vms")
	m.mkdir("vms/a")
	for _, name := range []string{"vms/a/db", "vms/web"} {
		replaceVolume(t, c, name, 1)
		backUp(t, c, r, name)
	}
	recreate("first")
	restoreTo(t, c, r, "vms/a/db", "")
	restoreTo(t, c, r, "vms/web", "")
	if notices := strings.Join(cluster.Notices(), "\n"); strings.Contains(notices, "tenant") {
		t.Error(notices)
	}

	recreate("second")
	ok(c.CreateVolume(ctx, "vms/new", smallVolume))
	wantError(t, errorOnly(c.RestoreAll(ctx, ok(r.PlanRestoreAll(ctx, "", false)), admin.RestoreAllOptions{})), admin.Refused, "--into")
	restoreTo(t, c, r, "vms/web", "")
	wantNotice(t, cluster.Notices(), "vms may not be the directory that was backed up")
}

func TestAFailedRestorePostponesOnlyTheQuotasAboveIt(t *testing.T) {
	t.Parallel()
	cluster, m := startMounted(t)
	c, ctx := cluster.Admin, t.Context()
	r, _ := newRepository(t)
	for _, name := range []string{"good/v", "bad/u", "bad/v"} {
		if name != "bad/v" {
			m.mkdir(filepath.Dir(name))
			ok(c.SetQuota(ctx, filepath.Dir(name), 1<<30))
		}
		replaceVolume(t, c, name, 1)
		backUp(t, c, r, name)
	}
	m.move("good", "good-old", files.Replace)
	m.move("bad", "bad-old", files.Replace)
	m.mkdir("bad")
	replaceVolume(t, c, "bad/v", 2)
	_, err := c.RestoreAll(ctx, ok(r.PlanRestoreAll(ctx, "", false)), admin.RestoreAllOptions{Into: []string{"bad"}})
	wantError(t, err, admin.Exists, "bad/v")
	if good, bad := ok(c.Volume(ctx, "good/v")).Quotas, ok(c.Volume(ctx, "bad/u")).Quotas; len(good) != 1 || len(bad) != 0 {
		t.Errorf("quotas: %+v and %+v", good, bad)
	}
	wantNotice(t, cluster.Notices(), "the quota of path bad is not restored")
}
