package provision

import (
	"os"
	"path/filepath"
	"testing"

	"pstorage/cli/cmdutil"
	"pstorage/cs/drive"
	"pstorage/itest/harness/loopdisk"
)

func TestOnlyAMountedAndEmptyContainerIsDeleted(t *testing.T) {
	env, device := newHost(t), loopdisk.New(t).Plug("")
	d := MetadataContainer(env)
	d.UUID = "container"
	check(t, d.Record(env))
	check(t, os.MkdirAll(d.Mount, 0o755))
	check(t, os.WriteFile(string(d.Container()), nil, 0o600))
	release := func(state string, kept bool) {
		t.Helper()
		check(t, ReleaseContainer(t.Context(), env))
		listed, err := Disks(env)
		if check(t, err); d.Container().Exists() != kept || cmdutil.IsDir(d.Mount) != kept || len(listed) == 1 != kept {
			t.Fatalf("%s: the file exists: %v; the mount point exists: %v; listed: %v", state, d.Container().Exists(), cmdutil.IsDir(d.Mount), listed)
		}
	}
	release("locked", true) // its mount point is empty too

	device.Shell(`mkfs.ext4 -q "$DISK" && mount "$DISK" '` + d.Mount + `'`) // so that the test needs no dm-crypt
	t.Cleanup(func() { check(t, drive.Unmount(d.Mount)) })
	server := filepath.Join(d.Mount, string(Metadata))
	check(t, os.Mkdir(server, 0o700))
	release("in use", true)

	check(t, os.Remove(server))
	release("empty", false)
}
