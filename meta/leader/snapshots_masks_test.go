package leader_test

import (
	"slices"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

// An older front end would serve the snapshot to any client.
func TestClientsThatKnowNoMasksCannotLookUpSnapshotsOfAMaskedLUN(t *testing.T) {
	play(t, 0, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		const path = "/iscsi/t/1"
		target := c.Do(&fsmpb.Command{Command: &fsmpb.Command_CreateTarget{CreateTarget: &fsmpb.CreateTarget{
			Target: &fsmpb.Target{Name: "t", Portals: []*fsmpb.Portal{{Address: "10.0.0.1"}}, Host: "here"}}}}).(*fsmpb.Target)
		c.Do(&fsmpb.Command{Command: &fsmpb.Command_AddLun{AddLun: &fsmpb.AddLun{Name: target.Name,
			Revision: target.Revision, Number: 1, Size: 1 << 30, Mask: &fsmpb.LunMask{}}}})
		defer newHolderOf(t, c, 'a', path).stop()
		s, forBackup := taken(t, c, 1, path), wish(2, path)
		forBackup.Name, forBackup.Labels = "", map[string]string{metapb.BackupLabel: "job"}
		backup := ask(c, forBackup)
		backup.wants(t, codes.OK)
		for in, want := range map[*metapb.OpenSnapshotRequest]codes.Code{
			{Path: path, Name: "s1"}:                              codes.FailedPrecondition,
			{Path: path, Name: uuidOf(s)}:                         codes.FailedPrecondition,
			{Path: path, Name: "s1", KnowsMasks: true}:            codes.OK,
			{Path: path, Name: uuidOf(backup.reply.Snapshots[0])}: codes.OK,
			{Id: s.Id}: codes.OK,
		} {
			if _, err := c.Leader().OpenSnapshot(t.Context(), in); status.Code(err) != want {
				t.Errorf("%v: got %v, want %v", in, err, want)
			}
		}
	})
}

// An older front end serves a ploop disk to any client unless the disk has an export.
func TestClientsThatKnowNoMasksSeeAnExportOfAMaskedDisk(t *testing.T) {
	play(t, 0, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		const disk = "/d/DiskDescriptor.xml"
		c.Do(&fsmpb.Command{Command: &fsmpb.Command_Create{Create: &fsmpb.CreateNode{Path: "/d", Directory: true}}})
		c.Do(&fsmpb.Command{Command: &fsmpb.Command_Create{Create: &fsmpb.CreateNode{Path: disk}}})
		target := c.Do(&fsmpb.Command{Command: &fsmpb.Command_CreateTarget{CreateTarget: &fsmpb.CreateTarget{
			Target: &fsmpb.Target{Name: "t", Portals: []*fsmpb.Portal{{Address: "10.0.0.1"}}, Host: "here"}}}}).(*fsmpb.Target)
		c.Do(&fsmpb.Command{Command: &fsmpb.Command_AddLun{AddLun: &fsmpb.AddLun{Name: target.Name,
			Revision: target.Revision, Number: 1, Size: 1 << 30, Disk: disk, Mask: &fsmpb.LunMask{}}}})
		check := func(in *metapb.ListExportsRequest, want ...string) {
			t.Helper()
			reply, err := c.Leader().ListExports(t.Context(), in)
			var clients []string
			for _, e := range reply.GetExports() {
				if e.Path == disk && e.Snapshot == "" {
					clients = append(clients, e.Clients...)
				}
			}
			if err != nil || !slices.Equal(clients, want) {
				t.Errorf("%v: the disk admits %q, want %q; error %v", in, clients, want, err)
			}
		}
		export := func(e *metapb.Export) {
			t.Helper()
			_, err := c.Leader().SetExport(t.Context(), &metapb.SetExportRequest{Export: e})
			wantCode(t, err, codes.OK)
		}
		older := &metapb.ListExportsRequest{}
		check(older, "0.0.0.0")
		check(&metapb.ListExportsRequest{KnowsMasks: true})
		check(&metapb.ListExportsRequest{MaskedDisks: true})
		export(&metapb.Export{Name: "snapshot", Path: disk, Snapshot: "s", ReadOnly: true})
		check(older, "0.0.0.0")
		export(&metapb.Export{Name: "disk", Path: disk, Clients: []string{"unix"}})
		check(older, "unix")
	})
}
