package admin_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/admin/views"
	"pstorage/itest/harness/eventually"
	"pstorage/meta/license"
)

func checkCode(t *testing.T, what string, err error, want admin.Code) {
	t.Helper()
	if got := admin.CodeOf(err); got != want {
		t.Errorf("%s: code %q, want %q: %v", what, got, want, err)
	}
}

func TestADropIsRefusedIfAServerWentDownAfterItsPlan(t *testing.T) {
	c, ctx := admintest.Start(t, 2), t.Context()
	const id = 1025
	ids := []uint32{id}
	awaitState := func(active bool) (plan *admin.ReleasePlan) {
		eventually.Succeeds(t, time.Minute, func() (err error) {
			if plan, err = c.Admin.PlanRelease(ctx, ids, true); err == nil && plan.Servers[0].Active() != active {
				err = errors.New("the server is still " + plan.Servers[0].Status)
			}
			return err
		})
		return plan
	}
	before := awaitState(true)
	if before.Question() != "" {
		t.Errorf("a server that is up is asked about: %s", before.Question())
	}
	if err := c.StopServer(c.ServerOf(id)); err != nil {
		t.Fatal(err)
	}
	after := awaitState(false)
	if _, err := c.Admin.ReleaseChunkServers(ctx, ids, admin.ReleaseOptions{Force: true, Plan: before}); !errors.Is(err, admin.ErrPlanOutdated) {
		t.Fatalf("with the old plan: %v", err)
	}
	if _, err := c.NewClient(nil).ReleaseChunkServers(ctx, ids, admin.ReleaseOptions{Force: true, Plan: after}); err != nil {
		t.Fatal(err)
	}
	if err := c.Admin.AwaitRelease(ctx, ids, nil); err != nil {
		t.Error(err)
	}
	_, err := c.Admin.PlanRelease(ctx, []uint32{7}, false)
	checkCode(t, "an unknown server", err, admin.NotFound)
}

func TestTheLastMetadataServerStays(t *testing.T) {
	c, ctx := admintest.Start(t, 0), t.Context()
	plan, err := c.Admin.PlanRemoveMetadataServer(ctx, 1)
	if err != nil || plan.Of != 1 || !strings.HasPrefix(plan.Question(), "Permanently remove metadata server 1 (") {
		t.Fatalf("%+v, %v", plan, err)
	}
	checkCode(t, "the last one", c.Admin.RemoveMetadataServer(ctx, 1, true), admin.Refused)
	_, err = c.Admin.PlanRemoveMetadataServer(ctx, 2)
	checkCode(t, "an unknown one", err, admin.NotFound)
}

func TestAChangedParameterIsAnEvent(t *testing.T) {
	c, ctx := admintest.Start(t, 0), t.Context()
	const name = "mds.alloc.fill_margin"
	if set, err := c.Admin.SetParameters(ctx, map[string]string{name: "10"}); err != nil || len(set) != 1 {
		t.Fatalf("%v, %v", set, err)
	}
	if all, err := c.NewClient(nil).Parameters(ctx); err != nil || all[name] != "10" || len(all) < 2 {
		t.Errorf("%v, %v", all, err)
	}
	eventually.Succeeds(t, time.Minute, func() error {
		all, err := c.Admin.Events(ctx, admin.EventFilter{Systems: []string{"cfg"}})
		if !slices.ContainsFunc(all, func(e views.Event) bool { return strings.Contains(e.Message, name) }) {
			return errors.Join(err, errors.New("the change is no event"))
		}
		return nil
	})
	_, err := c.Admin.SetParameters(ctx, map[string]string{"nonsense": "1"})
	checkCode(t, "an unknown parameter", err, admin.Invalid)
	_, err = c.Admin.History(ctx, admin.HistoryOptions{Step: time.Second})
	checkCode(t, "a short step", err, admin.Invalid)
}

func TestTokensAreListedUntilTheyAreRevoked(t *testing.T) {
	c, ctx := admintest.Start(t, 0), t.Context()
	token, id, err := c.Admin.CreateToken(ctx, "client", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if all, err := c.Admin.Tokens(ctx); err != nil || len(all) != 1 || all[0].ID != id {
		t.Errorf("%v, %v", all, err)
	}
	if revoked, err := c.NewClient(nil).RevokeToken(ctx, token); err != nil || revoked != id {
		t.Errorf("%s, %v", revoked, err)
	}
	_, err = c.Admin.RevokeToken(ctx, id)
	checkCode(t, "a revoked token", err, admin.NotFound)
	_, err = c.Admin.RevokeNode(ctx, "nobody", false)
	checkCode(t, "an unknown node", err, admin.NotFound)
}

func TestConsoleAccountsAreCheckedAndKept(t *testing.T) {
	c, ctx := admintest.Start(t, 0), t.Context()
	for _, wrong := range [][2]string{{"boss", "long enough password"}, {"admin", "short"}, {"admin", strings.Repeat(" ", 12)}} {
		_, err := c.Admin.CreateConsoleAccount(ctx, "anna", wrong[0], wrong[1])
		checkCode(t, strings.Join(wrong[:], ", "), err, admin.Invalid)
	}
	if _, err := c.Admin.CreateConsoleAccount(ctx, "anna", "admin", "long enough password"); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Admin.SetConsoleRole(ctx, "anna", "viewer"); err != nil {
		t.Fatal(err)
	}
	if all, err := c.Admin.ConsoleAccounts(ctx); err != nil || len(all) != 1 || all[0].Role != "viewer" {
		t.Errorf("%v, %v", all, err)
	}
	checkCode(t, "delete", c.Admin.DeleteConsoleAccount(ctx, "anna"), "")
	checkCode(t, "delete again", c.Admin.DeleteConsoleAccount(ctx, "anna"), admin.NotFound)
}

func TestMissingArgumentsAreInvalid(t *testing.T) {
	c, ctx := admintest.Start(t, 0).Admin, t.Context()
	checkCode(t, "remove", c.RemoveVolume(ctx, nil), admin.Invalid)
	checkCode(t, "delete snapshots", c.DeleteSnapshots(ctx, nil), admin.Invalid)
	checkCode(t, "delete a target", c.DeleteTarget(ctx, nil), admin.Invalid)
	_, err := c.DeleteLUN(ctx, nil)
	checkCode(t, "delete a LUN", err, admin.Invalid)
	_, err = c.Rollback(ctx, nil)
	checkCode(t, "roll back", err, admin.Invalid)
	_, err = c.InstallLicense(ctx, &license.License{}, true) // the servers would remove the present one
	checkCode(t, "install a license", err, admin.Invalid)
	_, err = c.ExportToFile(ctx, "db", "", admin.BackupOptions{})
	checkCode(t, "export", err, admin.Invalid)
}

func TestACancelledOperationSaysSo(t *testing.T) {
	c := admintest.Start(t, 0).Admin
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := c.Volume(ctx, "db"); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}
