package admin_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/internal/claim"
	"pstorage/meta/metapb"
)

// claimAs stores the claim of a client to a volume, as a front end does.
func claimAs(t *testing.T, meta metapb.MetaClient, name, client string, file uint64) {
	t.Helper()
	ok(meta.BindNbdClient(t.Context(), &metapb.NbdBinding{Export: name, Client: client, Volume: claim.Data([16]byte{}, file), Owner: claim.NewOwner()}))
}

func wantClaims(t *testing.T, c *admin.Client, want ...string) {
	t.Helper()
	got := views.Map(ok(c.Claims(t.Context(), "")), func(c views.Claim) string { return c.Name + " " + c.Client + " " + c.State })
	if !slices.Equal(got, want) {
		t.Errorf("claims %q, want %q", got, want)
	}
}

func TestDestructiveOperationsNameOrClearTheClaimsThatTheyInvalidate(t *testing.T) {
	cluster, c := withVolume(t, 1)
	ctx, meta := t.Context(), ok(cluster.Dial()).Meta
	claims := func(client string) { claimAs(t, meta, "demo", client, ok(c.Volume(ctx, "demo")).ID) }
	ok(c.TakeSnapshots(ctx, []string{"demo"}, admin.SnapshotOptions{Name: "s"}))
	claims("10.0.0.1")
	plan := ok(c.PlanRollback(ctx, "demo@s"))
	if !strings.Contains(plan.Question(), "Client 10.0.0.1 ") {
		t.Error(plan.Question())
	}
	wantError(t, c.UnblockNBDClient(ctx, "demo", "10.0.0.1"), admin.NotFound, "no claim")
	ok(c.Rollback(ctx, plan))
	wantNotice(t, cluster.Notices(), "claims clear 'demo' '10.0.0.1'")
	wantClaims(t, c, "demo 10.0.0.1 stale")
	check(c.UnblockNBDClient(ctx, "demo", "10.0.0.1"))

	claims("10.0.0.2")
	check(c.RenameVolume(ctx, "demo", "other"))
	wantNotice(t, cluster.Notices(), "claims clear 'demo' '10.0.0.2'")
	check(c.RenameVolume(ctx, "other", "demo"))
	wantClaims(t, c, "demo 10.0.0.2 current")
	ok(c.ClearClaims(ctx, "demo", "10.0.0.2"))

	claims("10.0.0.3")
	check(c.RemoveVolume(admin.ClearingClaims(ctx, true), ok(c.PlanRemoveVolume(ctx, "demo"))))
	wantClaims(t, c)
	wantNotice(t, cluster.Notices(), "cleared the claims of client 10.0.0.3")
}

func TestARefusalIsAConditionUntilItsClaimIsCleared(t *testing.T) {
	cluster, c := withVolume(t, 1)
	ctx, meta := t.Context(), ok(cluster.Dial()).Meta
	wantCondition := func(want bool) {
		t.Helper()
		all := ok(meta.Status(ctx, &metapb.StatusRequest{})).GetConditions()
		if slices.ContainsFunc(all, func(c *metapb.Condition) bool { return c.GetCode() == "client-refused" }) != want {
			t.Errorf("conditions %v", all)
		}
	}
	ok(c.CreateTarget(ctx, "t", admin.CreateTargetOptions{Portals: []string{"127.0.0.1:3261"}}))
	iqn := ok(c.AddLUN(ctx, "t", 1, admin.AddLUNOptions{Volume: "demo"})).IQN
	file := ok(c.Volume(ctx, "demo")).ID
	claimAs(t, meta, claim.LUN(iqn, 1), "iqn.a,i,0x00023d000001", file+1)
	claimAs(t, meta, claim.LUN(iqn, 1), "iqn.reader,i,0x800000000001", file)
	wantCondition(false)
	claimAs(t, meta, claim.LUN(iqn, 1), "iqn.a,i,0x00023d000001", file)
	wantCondition(true)
	wantClaims(t, c, iqn+"/1 iqn.a refused")
	ok(c.ClearClaims(ctx, "t/1", "iqn.a"))
	wantCondition(false)

	claimAs(t, meta, claim.LUN(iqn, 1), "iqn.b,i,0x800000000001", file+1)
	claimAs(t, meta, claim.LUN(iqn, 1), "iqn.b,i,0x800000000001", file)
	wantCondition(true)
	claimAs(t, meta, claim.LUN(iqn, 1), "iqn.b", file) // the successor of a killed guest writes
	wantCondition(false)
	wantClaims(t, c, iqn+"/1 iqn.b current")
	ok(c.DeleteLUN(ctx, ok(c.PlanDeleteLUN(ctx, "t", 1))))
	wantNotice(t, cluster.Notices(), "client iqn.b may still hold")
}

func TestClearingAClaimToAnOpenVolumeWarns(t *testing.T) {
	cluster, c := withVolume(t, 1)
	v, client := openVolume(t, c, "demo")
	defer func() { check(errors.Join(v.Close(), client.Close())) }()
	claimAs(t, ok(cluster.Dial()).Meta, "demo", "10.0.0.1", ok(c.Volume(t.Context(), "demo")).ID)
	ok(c.ClearClaims(t.Context(), "demo", "10.0.0.1"))
	wantNotice(t, cluster.Notices(), "no longer protected")
}
