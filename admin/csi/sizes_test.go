package csi

import (
	"testing"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
)

func TestSizesFitTheirRange(t *testing.T) {
	for _, c := range []struct{ required, limit, minimum, want int64 }{
		{0, 0, 512, defaultSize}, {1, 0, 512, mib}, {0, 5*mib + 600, 512, 5*mib + 512}, {1000, 1024, 512, 1024}, {mib, 0, xfs.minimumSize, 300 * mib},
		{1000, 1000, 512, 0}, {mib, 2 * mib, xfs.minimumSize, 0}, {2 * mib, mib, 512, 0}, {1<<63 - 1, 0, 512, 0}, {-1, 0, 512, 0}, {0, 100, 512, 0},
	} {
		got, err := chooseSize(&spec.CapacityRange{RequiredBytes: c.required, LimitBytes: c.limit}, c.minimum, defaultSize)
		if got != c.want || (err != nil) != (c.want == 0) {
			t.Errorf("%+v: got %d, %v", c, got, err)
		}
	}
}

func TestASnapshotFitsIntoAClaimLikeItsSource(t *testing.T) {
	s := newSite(t, 1)
	snapshot := func(name, volume string, want int64) string {
		t.Helper()
		id := s.snapshot(name, volume)
		group := ok(s.CreateVolumeGroupSnapshot(s.ctx, &spec.CreateVolumeGroupSnapshotRequest{Name: name + "-group", SourceVolumeIds: []string{volume}}))
		for _, got := range append(group.GetGroupSnapshot().GetSnapshots(), ok(s.GetSnapshot(s.ctx, &spec.GetSnapshotRequest{SnapshotId: id})).GetSnapshot()) {
			if got.GetSizeBytes() != want {
				t.Errorf("%s: the snapshot reports %d bytes, want %d", name, got.GetSizeBytes(), want)
			}
		}
		return id
	}
	v := s.create("v", 1e9, nil)
	restored := s.create("restored", 1e9, fromSnapshot(snapshot("new", v, 1e9)))
	if got := ok(s.Admin.VolumeByUUID(s.ctx, restored)).Size; got != 954*mib {
		t.Errorf("the restored volume has %d bytes", got)
	}
	snapshot("restored", restored, 1e9)
	snapshot("clone", s.create("clone", 1e9, fromVolume(v)), 1e9)
	check(s.expand(v, 1100e6)) // not a whole number of sectors
	snapshot("expanded", v, 1100e6)
	ok(s.Admin.ResizeVolume(s.ctx, "csi/v", 2048*mib))
	snapshot("resized", v, 2048*mib)
}
