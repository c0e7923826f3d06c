package leader_test

import (
	"crypto/ed25519"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/license"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

// loadLicense signs terms with the key of a provider, and loads them.
func loadLicense(t *testing.T, c *metatest.Cluster, provider byte, terms license.Terms, want codes.Code) {
	t.Helper()
	c.Do(&fsmpb.Command{Command: &fsmpb.Command_SetMember{SetMember: &fsmpb.SetMember{Id: "1", Address: "a:1", Level: fsm.Level}}})
	c.Do(&fsmpb.Command{Command: &fsmpb.Command_RaiseLevel{RaiseLevel: &fsmpb.RaiseLevel{Level: fsm.Level}}})
	terms.KeyNumber, terms.Issued = "PCSS.1", time.Now()
	l, err := license.Sign(terms, ed25519.NewKeyFromSeed(slices.Repeat([]byte{provider}, ed25519.SeedSize)))
	if err != nil {
		t.Fatal(err)
	}
	_, err = c.Leader().SetLicense(t.Context(), &metapb.SetLicenseRequest{Text: l.Text})
	wantCode(t, err, want)
}

// wantLicense checks the license's status, and the severity of its condition.
func wantLicense(t *testing.T, c *metatest.Cluster, status license.Status, severity metapb.Condition_Severity) {
	t.Helper()
	s, err := c.Leader().Status(t.Context(), &metapb.StatusRequest{})
	wantCode(t, err, codes.OK)
	got := metapb.Condition_HEALTHY
	for _, condition := range s.Conditions {
		if condition.Code == "license-limit" {
			got = condition.Severity
		}
	}
	if s.License.GetStatus() != string(status) || got != severity {
		t.Fatalf("the license is %q and %v, want %q and %v", s.License.GetStatus(), got, status, severity)
	}
}

func TestALicenseLimitsNewChunks(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		const inGB = license.GB / (64 << 20)
		loadLicense(t, c, 1, license.Terms{Capacity: 1, GraceCapacity: 30}, codes.OK)
		_, err := c.Leader().Resize(t.Context(), &metapb.ResizeRequest{Path: "/f", Size: 2 * license.GB})
		wantCode(t, err, codes.OK)
		v := c.Client('a', 1).Open("/f")
		v.Allocate(inGB)
		wantLicense(t, c, license.Active, metapb.Condition_HEALTHY)
		v.Allocate(inGB + 1)
		wantLicense(t, c, license.Graced, metapb.Condition_WARNING)
		v.Allocate(inGB + 4)
		_, err = v.TryAllocate(inGB + 5)
		wantCode(t, err, codes.ResourceExhausted)
		v.Allocate(inGB + 4) // those that exist
		discard := &metapb.AllocateRequest{Client: v.ID, File: v.File, Epoch: v.Epoch, Indices: []uint32{inGB + 6}, ForDiscard: true}
		_, err = c.Leader().Allocate(t.Context(), discard)
		wantCode(t, err, codes.OK)
		wantLicense(t, c, license.Graced, metapb.Condition_BLOCKED)

		_, err = c.Leader().SetLicense(t.Context(), &metapb.SetLicenseRequest{})
		wantCode(t, err, codes.OK)
		v.Allocate(inGB + 5)
		wantLicense(t, c, "", metapb.Condition_HEALTHY)
		loadLicense(t, c, 1, license.Terms{Capacity: 1}, codes.FailedPrecondition)
	})
}

func TestALicenseWarnsExpiresAndIsRenewed(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		loadLicense(t, c, 1, license.Terms{Expiration: time.Now().Add(time.Minute), GracePeriod: 60}, codes.OK)
		wantLicense(t, c, license.Active, metapb.Condition_WARNING)
		time.Sleep(61 * time.Second)
		wantLicense(t, c, license.Graced, metapb.Condition_WARNING)
		c.Lead()
		time.Sleep(time.Minute)
		wantLicense(t, c, license.Expired, metapb.Condition_BLOCKED)
		v := c.Client('a', 1).Open("/f")
		_, err := v.TryAllocate(1)
		wantCode(t, err, codes.ResourceExhausted)

		loadLicense(t, c, 2, license.Terms{}, codes.FailedPrecondition)
		loadLicense(t, c, 1, license.Terms{Start: time.Now().Add(time.Hour)}, codes.FailedPrecondition)
		loadLicense(t, c, 1, license.Terms{HWID: license.HWID(slices.Repeat([]byte{9}, 16))}, codes.FailedPrecondition)
		loadLicense(t, c, 1, license.Terms{}, codes.OK)
		v.Allocate(1)
	})
}

func TestFeaturesThatALicenseLacksAreRefused(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		loadLicense(t, c, 1, license.Terms{Replicas: 3}, codes.OK)
		l, four := c.Leader(), &metapb.Attributes{ReplicasNorm: 4, ReplicasMin: 2}
		_, err := l.SetAttributes(t.Context(), &metapb.SetAttributesRequest{Path: "/f", Attributes: four})
		wantCode(t, err, codes.FailedPrecondition)
		_, err = l.Create(t.Context(), &metapb.CreateRequest{Path: "/g", Size: 1 << 20, Attributes: four})
		wantCode(t, err, codes.FailedPrecondition)
		_, err = l.Snapshot(t.Context(), &metapb.SnapshotRequest{Paths: []string{"/f"}, Ids: [][]byte{slices.Repeat([]byte{1}, 16)}})
		wantCode(t, err, codes.FailedPrecondition)
		for path, want := range map[string]codes.Code{"/g": codes.FailedPrecondition, "/f": codes.AlreadyExists, "/missing/g": codes.NotFound} {
			_, err = l.CloneVolume(t.Context(), &metapb.CloneRequest{Path: "/f", NewPath: path, Uuid: slices.Repeat([]byte{2}, 16)})
			wantCode(t, err, want) // a fault of the request takes precedence
		}
		if set := l.Settings(); set.Rebalance || !set.ManualRecovery {
			t.Errorf("settings: %+v", set)
		}
	})
}

func TestWithoutAutomaticRecoveryAnAdministratorReplacesServers(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		loadLicense(t, c, 1, license.Terms{}, codes.OK)
		v := c.Client('a', 1).Open("/f")
		v.Reconcile()
		v.Allocate(1)
		_, err := c.Leader().CloseFile(t.Context(), &metapb.CloseFileRequest{Client: v.ID, File: v.File, Epoch: v.Epoch, Clean: true})
		wantCode(t, err, codes.OK)
		spare := c.Add("d")
		replaced := func() bool { return c.Insync(v.File, 1, s[1].ID, s[2].ID, spare.ID) }
		s[0].Stop()
		c.Never(7*time.Minute, "the server is replaced", replaced)
		_, err = c.Leader().RemoveServers(t.Context(), &metapb.RemoveServersRequest{Ids: []uint32{s[0].ID}, Action: metapb.RemoveServersRequest_FORCE})
		wantCode(t, err, codes.OK)
		c.Within(time.Minute, "the server is replaced", replaced)
	})
}
