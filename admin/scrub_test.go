package admin_test

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/blockdata"
	"pstorage/itest/harness/effort"
	"pstorage/meta/scrubpb"
)

const divergedAt = 1<<20 + 8192

// divergedSite has the volume "demo", whose right data only the last of three servers has.
type divergedSite struct {
	*admintest.Cluster
	admin.Scrubber
	t            *testing.T
	right, stale []byte
}

func newDivergedSite(t *testing.T, blocks int) *divergedSite {
	t.Parallel()
	cluster := admintest.Start(t, 3)
	s := &divergedSite{cluster, cluster.Admin.Scrubber(), t, blockdata.Colliding(1, blocks*4096), blockdata.Colliding(2, blocks*4096)}
	ok(s.Admin.CreateVolume(t.Context(), "demo", admin.VolumeOptions{Size: 2 << 20, Attributes: attr.Values{"replicas": "3:3", "chunk-size": "1M"}}))
	s.write(s.right)
	s.wantClean()
	s.diverge()
	return s
}

func (s *divergedSite) write(data []byte) {
	v, client := openVolume(s.t, s.Admin, "demo")
	blocktest.Must(s.t, v, blocktest.Write(divergedAt, data))
	check(client.Close())
}

func (s *divergedSite) diverge() {
	check(s.Tamper(0, s.right, s.stale))
	check(s.Tamper(1, s.right, s.stale))
}

func (s *divergedSite) scrub(volume string) views.ScrubResult {
	return ok(s.Wait(s.t.Context(), ok(s.Start(s.t.Context(), volume)).ID, nil))
}

func (s *divergedSite) wantClean() {
	s.t.Helper()
	if r := s.scrub(""); admin.ScrubError(r) != nil || r.Checked == 0 {
		s.t.Fatalf("the scrub is not clean: %+v", r)
	}
}

func (s *divergedSite) resolve(name string) {
	check(s.Resolve(s.t.Context(), ok(s.PlanResolve(s.t.Context(), name, nil, s.ServerID(2)))))
}

func (s *divergedSite) wantRight(image []byte) {
	s.t.Helper()
	if !bytes.HasPrefix(image[divergedAt:], s.right) {
		s.t.Error("the chosen version is missing")
	}
}

func TestAScrubKeepsBothVersionsOfABlockWithEqualChecksums(t *testing.T) {
	s := newDivergedSite(t, 1)
	_, client := openVolume(t, s.Admin, "demo")
	wantError(t, admin.ScrubError(s.scrub("demo")), admin.Damaged, "offset 1056768 of demo")
	versions := ok(s.Dump(t.Context(), "demo", t.TempDir()))[0].Versions
	for i, want := range [][]byte{s.stale, s.right} {
		if v := versions[i]; !bytes.Equal(ok(os.ReadFile(v.File)), want) || len(v.Servers) != 2-i {
			t.Errorf("version %d is wrong: %+v", i, v)
		}
	}
	_, err := s.PlanResolve(t.Context(), "demo", new(uint64), s.ServerID(2))
	wantError(t, err, admin.NotFound, "no such diverged block")
	s.resolve("demo")
	check(client.Close())
	s.wantClean()
	s.wantRight(contentsOf(t, s.Admin, "demo"))
}

func TestDivergedBlocksAreResolvedBelowNewerData(t *testing.T) {
	s := newDivergedSite(t, 1)
	takeSnapshot(t, s.Admin, "demo", "monday")
	ok(s.Admin.Clone(t.Context(), "demo@monday", []string{"copy"}, nil))
	writeBlock(t, s.Admin, "demo", divergedAt, 7)
	if found := s.scrub("copy").Diverged; len(found) != 1 || found[0].Volume != "demo" || found[0].Snapshot != "monday" {
		t.Fatalf("found %+v, want one block of demo@monday", found)
	}
	s.resolve("demo@monday")
	s.wantClean()
	s.wantRight(contentsOf(t, s.Admin, "copy"))
	wantBlock(t, s.Admin, "demo", divergedAt, 7)
}

func TestOpeningACleanVolumeOverwritesNoVersion(t *testing.T) {
	s := newDivergedSite(t, 2)
	s.scrub("")
	check(s.Resolve(t.Context(), ok(s.PlanResolve(t.Context(), "demo", new(uint64(divergedAt)), s.ServerID(2))))) // leaves the chunk open
	contentsOf(t, s.Admin, "demo")
	if second := s.right[4096:]; s.Tamper(2, second, second) != nil {
		t.Error("reconciliation has overwritten the right version")
	}
}

func TestAWriteSupersedesDivergedVersions(t *testing.T) {
	effort.Slow(t)
	for name, resolve := range map[string]bool{"scrub": false, "resolve": true} {
		t.Run(name, func(t *testing.T) {
			s := newDivergedSite(t, 1)
			s.scrub("")
			if writeBlock(t, s.Admin, "demo", divergedAt, 7); resolve {
				s.resolve("demo")
			}
			s.wantClean()
			wantBlock(t, s.Admin, "demo", divergedAt, 7)
		})
	}
}

func TestResolvingKeepsAWriteThatEqualsARejectedVersion(t *testing.T) {
	s := newDivergedSite(t, 1)
	v, client := openVolume(t, s.Admin, "demo")
	s.scrub("")
	blocktest.Must(t, v, blocktest.Write(divergedAt, s.stale))
	check(client.Close())
	s.resolve("demo")
	s.wantClean()
	if !bytes.HasPrefix(contentsOf(t, s.Admin, "demo")[divergedAt:], s.stale) {
		t.Error("the write was undone")
	}
}

func TestMergedLayersKeepTheNewerVersionsOfABlock(t *testing.T) {
	s := newDivergedSite(t, 1)
	takeSnapshot(t, s.Admin, "demo", "monday")
	s.right = blockdata.Colliding(3, len(s.right))
	s.write(s.right)
	s.diverge()
	s.scrub("")
	check(s.Admin.DeleteSnapshots(t.Context(), ok(s.Admin.PlanDeleteSnapshots(t.Context(), "demo@monday"))))
	if found := s.scrub("").Diverged; len(found) != 1 {
		t.Fatalf("found %+v, want one block", found)
	}
	s.resolve("demo")
	s.wantClean()
	s.wantRight(contentsOf(t, s.Admin, "demo"))
}

func TestBlocksBeyondTheLimitAreSavedWhenOthersAreResolved(t *testing.T) {
	if effort.Short(t) {
		t.Skip("rewrites 130 blocks durably")
	}
	s := newDivergedSite(t, scrubpb.MaxContents+2)
	if found := s.scrub("").Diverged; len(found) != scrubpb.MaxContents+1 || len(found[scrubpb.MaxContents].Versions) != 0 {
		t.Fatalf("found %d blocks, want the limit and an unsaved one", len(found))
	}
	s.resolve("demo")
	s.resolve("demo")
	s.wantClean()
	s.wantRight(contentsOf(t, s.Admin, "demo"))
}

func TestABackupAfterARepairDoesNotBuildOnAnEarlierOne(t *testing.T) {
	s := newDivergedSite(t, 1)
	takeSnapshot(t, s.Admin, "demo", "monday")
	ok(s.Admin.Clone(t.Context(), "demo@monday", []string{"copy"}, nil))
	s.scrub("")
	check(s.Tamper(2, s.right, s.stale)) // the backups get this version from any replica
	r, _ := newRepository(t)
	backUp(t, s.Admin, r, "demo", "copy")
	wantNotice(t, s.Notices(), "copy has diverged replicas")
	s.resolve("demo")
	for _, volume := range []string{"demo", "copy"} {
		s.wantRight(contentsOfBackup(t, r, backUp(t, s.Admin, r, volume).At()))
		if next := backUp(t, s.Admin, r, volume); next.Read != 0 {
			t.Errorf("the following backup of %s read %d bytes, want it incremental", volume, next.Read)
		}
	}
	exportStream(t, s.Admin, "demo", admin.BackupOptions{Since: "monday"})
	wantNotice(t, s.Notices(), "start over with a full export")
}

func TestTheStatusNamesDivergedBlocksUntilTheirVolumeIsDeleted(t *testing.T) {
	s := newDivergedSite(t, 1)
	s.scrub("")
	named := func() bool {
		return slices.ContainsFunc(ok(s.Admin.Status(t.Context(), 0)).Conditions, func(c views.Condition) bool {
			return c.Condition == "replicas-diverged" && slices.Contains(c.Objects, "demo") && strings.Contains(c.What, "offset 1056768")
		})
	}
	if !named() {
		t.Error("the status does not name the volume and the offset")
	}
	check(removeDeferred(t, s.Admin, "demo"))
	if named() || len(ok(s.Diverged(t.Context(), ""))) > 0 {
		t.Error("the record has outlived its volume")
	}
}

func TestResolvingWarnsOfABlockThatStillDiffers(t *testing.T) {
	s := newDivergedSite(t, 1)
	s.scrub("")
	v, client := openVolume(t, s.Admin, "demo")
	blocktest.Must(t, v, blocktest.Write(divergedAt, s.right[:512])) // changes only the stale version
	check(client.Close())
	s.resolve("demo")
	wantNotice(t, s.Notices(), "demo still has diverged blocks")
	s.resolve("demo")
	s.wantClean()
	s.wantRight(contentsOf(t, s.Admin, "demo"))
}

func TestResolvingNamesTheVolumesThatMayHaveCopiedARejectedVersion(t *testing.T) {
	s := newDivergedSite(t, 1)
	takeSnapshot(t, s.Admin, "demo", "monday")
	ok(s.Admin.Clone(t.Context(), "demo@monday", []string{"written", "untouched"}, nil))
	ok(s.Admin.Rollback(t.Context(), ok(s.Admin.PlanRollback(t.Context(), "demo@monday"))))
	s.scrub("")
	check(s.Tamper(2, s.right, s.stale)) // the writes get this version from any replica
	for _, volume := range []string{"written", "demo"} {
		v, client := openVolume(t, s.Admin, volume)
		blocktest.Must(t, v, blocktest.Write(divergedAt, s.right[:512]))
		check(client.Close())
	}
	check(s.Tamper(2, s.stale, s.right))
	s.resolve("demo")
	s.wantClean()
	s.wantRight(contentsOf(t, s.Admin, "untouched"))
	for _, volume := range []string{"written", "demo"} {
		if !bytes.HasPrefix(contentsOf(t, s.Admin, volume)[divergedAt+512:], s.stale[512:]) {
			t.Fatalf("%s has not copied the rejected version", volume)
		}
		wantNotice(t, s.Notices(), volume+" may still have a rejected version")
	}
	if notices := strings.Join(s.Notices(), "\n"); strings.Contains(notices, "untouched") {
		t.Errorf("a clone without writes is named: %s", notices)
	}
}
