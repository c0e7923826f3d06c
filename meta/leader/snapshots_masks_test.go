package leader_test

import (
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
