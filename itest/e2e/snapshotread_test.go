//go:build e2e

package e2e

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/expected"
	initiator "pstorage/itest/harness/iscsi"
)

// With real processes: qemu-img copies a snapshot over NBD while the volume is written to. The copy
// equals the volume at the moment of the snapshot.
func TestABackupOfASnapshotIsWhatTheVolumeHad(t *testing.T) {
	t.Parallel()
	need(t, "qemu-img")
	c := newCluster(t, cluster.Options{})
	ctx := newContext(t)
	command(t, c, "create", "v", "-s", "64M", "--chunk-size", "1M")
	model := expected.New(64*mib, 13)
	client := connect(t, c.NBD("v"))
	defer client.Close()
	must(t, model.Run(client, 500, nil))
	dir := t.TempDir()
	convert := func(export, name string) []byte {
		t.Helper()
		file := filepath.Join(dir, name)
		if out, err := exec.CommandContext(ctx, "qemu-img", "convert", "-f", "raw", "-O", "raw", c.NBD(export), file).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		data, err := os.ReadFile(file)
		must(t, err)
		return data
	}
	was := convert("v", "before")
	command(t, c, "snapshot", "create", "v", "--name", "s")
	whileChanging(t, model, client, func() {
		if got := convert("v@s", "backup"); !bytes.Equal(got, was) {
			t.Error("the backup differs from what the volume had")
		}
	})
	address, _, _ := strings.Cut(strings.TrimPrefix(c.ISCSI("v"), "iscsi://"), "/")
	s, err := initiator.Login(ctx, address, initiator.Options{Initiator: hostName, Target: "iqn.2014-04.com.pstorage:v@s"})
	must(t, err)
	defer s.Close()
	if got, err := s.Do(1, initiator.Read16(0, 64), nil, 64*512); err != nil || !bytes.Equal(got, was[:64*512]) {
		t.Errorf("over iSCSI: %v, the same bytes: %v", err, bytes.Equal(got, was[:64*512]))
	}
	protected(t, s, 1)
	if now := convert("v", "after"); bytes.Equal(now, was) {
		t.Error("the volume was not written meanwhile")
	}
	if got := convert("v@s", "again"); !bytes.Equal(got, was) {
		t.Error("the backup differs later")
	}
}
