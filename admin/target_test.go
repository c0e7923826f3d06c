package admin_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/meta/discovery"
)

// wantTargetCode fails the test unless err has the code; "" means success.
func wantTargetCode(t *testing.T, err error, want admin.Code) {
	t.Helper()
	if admin.CodeOf(err) != want {
		t.Fatalf("error %v with code %q, want %q", err, admin.CodeOf(err), want)
	}
}

// withTarget returns a cluster with the stopped target "t", which has LUN 1.
func withTarget(t *testing.T) *admintest.Cluster {
	c := admintest.Start(t, 0)
	_, err := c.Admin.CreateTarget(t.Context(), "t", admin.CreateTargetOptions{Portals: []string{"192.0.2.1"}})
	wantTargetCode(t, err, "")
	_, err = c.Admin.AddLUN(t.Context(), "t", 1, admin.AddLUNOptions{Size: 1 << 30})
	wantTargetCode(t, err, "")
	return c
}

func TestPlansDeleteNoLUNThatWasNotShown(t *testing.T) {
	c, ctx := withTarget(t), t.Context()
	target, err := c.Admin.PlanDeleteTarget(ctx, "t")
	wantTargetCode(t, err, "")
	lun, err := c.Admin.PlanDeleteLUN(ctx, "t", 1)
	wantTargetCode(t, err, "")
	if !strings.Contains(target.Question(), "LUN 1 (1GiB") || !strings.Contains(lun.Question(), "LUN 1 (1GiB") || lun.Force {
		t.Errorf("%q, %q, force %v", target.Question(), lun.Question(), lun.Force)
	}

	other := c.NewClient(nil)
	_, err = other.DeleteLUN(ctx, &admin.DeleteLUNPlan{Name: "t", Number: 1})
	wantTargetCode(t, err, "")
	_, err = other.AddLUN(ctx, "t", 1, admin.AddLUNOptions{Size: 2 << 30})
	wantTargetCode(t, err, "")
	_, err = c.Admin.DeleteLUN(ctx, lun)
	wantTargetCode(t, err, admin.Refused)
	wantTargetCode(t, c.Admin.DeleteTarget(ctx, target), admin.Refused)

	target, err = c.Admin.PlanDeleteTarget(ctx, "t")
	if err != nil || len(target.LUNs) != 1 || target.LUNs[0].Size != 2<<30 {
		t.Fatalf("%+v, %v", target, err)
	}
	wantTargetCode(t, c.Admin.DeleteTarget(ctx, target), "")
	_, err = c.Admin.Target(ctx, "t")
	wantTargetCode(t, err, admin.NotFound)
}

func TestOnlyMoveTakesATargetFromAnotherHost(t *testing.T) {
	c, ctx := withTarget(t), t.Context()
	root := t.TempDir()
	file := discovery.Paths(root, "").HostID()
	wantTargetCode(t, errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte("other\n"), 0o644)), "")
	other := admin.New(admin.Config{Root: root, Dial: c.Dial})
	defer other.Close()
	_, err := other.RegisterTarget(ctx, "t")
	wantTargetCode(t, err, admin.Refused)
	_, err = other.UnregisterTarget(ctx, "t", false)
	wantTargetCode(t, err, admin.Refused)
	if moved, err := other.MoveTarget(ctx, "t", admin.TargetWait{}); err != nil || moved.Host != "other" || moved.Status == "remote" {
		t.Fatalf("%+v, %v", moved, err)
	}
	if seen, err := c.Admin.Target(ctx, "t"); err != nil || seen.Status != "remote" {
		t.Errorf("on the former host: %+v, %v", seen, err)
	}
}

func TestOneOfTwoClientsCreatesACHAPAccount(t *testing.T) {
	c, ctx := withTarget(t), t.Context()
	results := make(chan admin.Code)
	for i, a := range []*admin.Client{c.Admin, c.NewClient(nil)} {
		go func() {
			_, err := a.PutCHAPAccount(ctx, "u", fmt.Append(nil, "secret-of-user", i), true)
			results <- admin.CodeOf(err)
		}()
	}
	if x, y := <-results, <-results; x+y != admin.Exists {
		t.Fatalf("codes %q and %q", x, y)
	}
	_, err := c.Admin.PutCHAPAccount(ctx, "u", []byte("short"), false)
	wantTargetCode(t, err, admin.Invalid)
	_, err = c.Admin.SetTarget(ctx, "t", admin.SetTargetOptions{Account: new("u")})
	wantTargetCode(t, err, "")
	wantTargetCode(t, c.Admin.DeleteCHAPAccount(ctx, "u"), admin.Refused)
	_, err = c.Admin.SetTarget(ctx, "t", admin.SetTargetOptions{Account: new("")})
	wantTargetCode(t, err, "")
	wantTargetCode(t, c.Admin.DeleteCHAPAccount(ctx, "u"), "")
}

func TestALUNIsClonedFromItsSnapshotAndRolledBack(t *testing.T) {
	c, ctx := withTarget(t), t.Context()
	luns, err := c.Admin.SelectLUNs(ctx, "t", nil)
	wantTargetCode(t, err, "")
	taken, err := c.Admin.TakeLUNSnapshots(ctx, luns, admin.SnapshotOptions{})
	if err != nil || len(taken) != 1 || taken[0].LUN == nil || *taken[0].LUN != 1 {
		t.Fatalf("%+v, %v", taken, err)
	}
	_, err = c.Admin.GrowLUN(ctx, "t", 1, 2<<30)
	wantTargetCode(t, err, "")
	_, err = c.Admin.AddLUN(ctx, "t", 2, admin.AddLUNOptions{From: taken[0].UUID})
	wantTargetCode(t, err, "")
	plan, err := c.Admin.PlanLUNRollback(ctx, taken[0].UUID)
	if err != nil || !strings.Contains(plan.Question(), "LUN 1 of") || plan.Warning() == "" {
		t.Fatalf("%+v, %v", plan, err)
	}
	_, err = c.Admin.Rollback(ctx, plan)
	wantTargetCode(t, err, "")
	if now, err := c.Admin.Target(ctx, "t"); err != nil || now.LUNs[0].Size != 1<<30 || now.LUNs[1].CloneOf == "" {
		t.Errorf("%+v, %v", now, err)
	}
}

func TestOnlyTheLastNBDExportExposesItsVolume(t *testing.T) {
	c, ctx := admintest.Start(t, 0), t.Context()
	_, err := c.Admin.CreateVolume(ctx, "v", admin.VolumeOptions{Size: 1 << 30})
	wantTargetCode(t, err, "")
	for _, name := range []string{"a", "b"} {
		_, err := c.Admin.ExportNBD(ctx, "v", admin.NBDExportOptions{Name: name, Clients: []string{" unix", ""}})
		wantTargetCode(t, err, "")
	}
	for _, step := range [][2]string{{"a", ""}, {"b", "v"}} {
		if exposed, err := c.Admin.UnexportNBD(ctx, step[0]); err != nil || exposed != step[1] {
			t.Errorf("%s: %q, %v", step[0], exposed, err)
		}
	}
	_, err = c.Admin.UnexportNBD(ctx, "a")
	wantTargetCode(t, err, admin.NotFound)
}
