package target

import (
	"context"
	"testing"

	"google.golang.org/grpc"

	"pstorage/itest/harness/effort"
	"pstorage/meta/metapb"
)

// marked is a cluster in which every path has a snapshot, even that of a deleted volume.
type marked struct {
	*chosen
	snapshot *metapb.Snapshot
	masked   bool
}

func (c marked) OpenSnapshot(context.Context, *metapb.OpenSnapshotRequest, ...grpc.CallOption) (*metapb.OpenSnapshotReply, error) {
	return &metapb.OpenSnapshotReply{Snapshot: c.snapshot, Masked: c.masked}, nil
}

func TestSystemSnapshotsDoNotBypassATarget(t *testing.T) {
	effort.Slow(t)
	for kind, s := range map[string]*metapb.Snapshot{
		"user":     {Name: "s"},
		"mirror":   {Name: "s", Description: metapb.MirrorDescription},
		"diverged": {Name: "s", Description: metapb.DivergedPrefix + "m did not replicate"},
		"backup":   {Labels: map[string]string{metapb.BackupLabel: "1"}},
	} {
		s.Id, s.Size = append(make([]byte, 15), 7), 1<<20
		c := &chosen{cluster: newCluster("/plain", "/lun", "/iscsi/t/1", "/ct/root.hds", "/ct/DiskDescriptor.xml", "/d/file"),
			exports: []*metapb.Export{{Name: "chosen", Path: "/lun", Snapshot: "s"}}}
		c.files["/lun"].Target, c.files["/ct/root.hds"].IsFile, c.files["/d/file"].IsFile = "t", true, true
		v, _ := withSnapshots(c.cluster)
		v.meta = marked{c, s, false}
		x, ctx, ofUser := &NBDExports{Volumes: v}, from("127.0.0.1", ""), kind == "user"
		for name, want := range map[string]bool{"plain@s": true, "d/file@s": true, "chosen": true,
			"lun@s": ofUser, "lun@" + testUUID: ofUser, "iscsi/t/1@s": ofUser, "ct/root.hds@s": ofUser} {
			if got, _ := x.opens(t, ctx, name); got != want {
				t.Errorf("NBD serves the %s snapshot %s: %v", kind, name, got)
			}
		}
		for name, want := range map[string]bool{"plain@s": true, "lun@s": ofUser, "gone (deleted)@" + testUUID: ofUser} {
			if _, err := (openVolumes{topLevel: topLevel{v}}).Lookup(ctx, name); want != (err == nil) {
				t.Errorf("iSCSI and the %s snapshot %s: %v", kind, name, err)
			}
		}
		if err := v.Close(); err != nil {
			t.Error(err)
		}
	}
}

func TestOnlyAnExportServesASnapshotOfAMaskedLUN(t *testing.T) {
	c := &chosen{cluster: newCluster("/lun", "/iscsi/t/1"), exports: []*metapb.Export{{Name: "chosen", Path: "/lun", Snapshot: "s"}}}
	v, _ := withSnapshots(c.cluster)
	defer v.Close()
	v.meta = marked{c, &metapb.Snapshot{Name: "s", Id: append(make([]byte, 15), 7), Size: 1 << 20}, true}
	x, ctx := &NBDExports{Volumes: v}, from("127.0.0.1", "")
	for name, want := range map[string]bool{"chosen": true, "lun@s": false, "lun@" + testUUID: false, "iscsi/t/1@s": false} {
		if got, _ := x.opens(t, ctx, name); got != want {
			t.Errorf("NBD serves %s: %v", name, got)
		}
	}
	if _, err := (openVolumes{topLevel: topLevel{v}}).Lookup(ctx, "lun@s"); err == nil {
		t.Error("the snapshot is an automatic target")
	}
}
