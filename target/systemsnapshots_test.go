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
}

func (c marked) OpenSnapshot(context.Context, *metapb.OpenSnapshotRequest, ...grpc.CallOption) (*metapb.OpenSnapshotReply, error) {
	return &metapb.OpenSnapshotReply{Snapshot: c.snapshot}, nil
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
		v.meta = marked{c, s}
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
