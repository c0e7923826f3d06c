package disk_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/uuid"

	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
	"pstorage/cs/drive"
	"pstorage/cs/luks"
	"pstorage/itest/harness/effort"
	"pstorage/itest/harness/loopdisk"
)

const keyFile = "etc/pstorage/clusters/pcs1/disk.key"

// expect runs a command line, and checks its exit code and that it has printed some things.
func expect(t *testing.T, s *clitest.Session, line string, code int, said ...string) {
	t.Helper()
	r := s.Run("", strings.Fields("-c pcs1 "+strings.ReplaceAll(line, "ROOT", s.Root))...)
	for _, part := range append(said, "") {
		if r.Code != code || !strings.Contains(r.Out+r.Err, part) {
			t.Fatalf("%s: exit %d, want %d and %q:\n%s%s", line, r.Code, code, part, r.Out, r.Err)
		}
	}
}

func TestAKeyIsCreatedOnceAndNeverOverwritten(t *testing.T) {
	s, other := clitest.NewSession(t), clitest.NewSession(t)
	expect(t, s, "disk-key create", cmdutil.ExitUsage, "--export")
	expect(t, s, "disk-key create --export ROOT/key", 0, "the system disk now holds the key")
	expect(t, s, "disk-key create --export ROOT/second", cmdutil.ExitRefused)
	expect(t, other, "disk-key create --export "+s.Root+"/key", cmdutil.ExitRefused, "already exists")
	expect(t, other, "disk-key create --export ROOT/key", 0)
	expect(t, other, "disk-key import "+s.Root+"/key", cmdutil.ExitRefused, "does not match")
	expect(t, other, "disk add ROOT --disk-key "+s.Root+"/key", cmdutil.ExitRefused, "lacks this host's disk key")
	expect(t, other, "disk-key import --force "+s.Root+"/key", 0)
	if info, err := os.Stat(filepath.Join(s.Root, keyFile)); err != nil || info.Mode().Perm() != 0o600 || other.Text(keyFile) != s.Text("key") {
		t.Errorf("%v, %v, or the hosts have different keys", info, err)
	}
	s.Put("etc/pstorage/disks.list", "pcs1 1234 "+s.Root+"/data\n")
	s.Put("data/file", "")
	expect(t, s, "disk-key export ROOT/data/key", cmdutil.ExitUsage, "on a disk of the cluster")
}

func TestAPassphraseIsNeededOncePerBoot(t *testing.T) {
	effort.Slow(t)
	s := clitest.NewSession(t)
	s.Put("right", "correct horse\n")
	s.Put("wrong", "battery staple\n")
	expect(t, s, "disk-key create --export ROOT/key --passphrase --passphrase-file ROOT/right", 0)
	if secret := strings.Fields(s.Text("key"))[3]; strings.Contains(s.Text(keyFile), secret) {
		t.Error("the host stores the key in the clear")
	}
	if err := os.RemoveAll(s.Root + "/run"); err != nil {
		t.Fatal(err)
	}
	expect(t, s, "disk-key export -", cmdutil.ExitFailure, "pstorage unlock")
	expect(t, s, "unlock --passphrase-file ROOT/wrong", cmdutil.ExitRefused, "wrong passphrase")
	expect(t, s, "unlock --passphrase-file ROOT/right", 0)
	expect(t, s, "disk-key export -", 0, s.Text("key"))
}

// encryptedDisk gives the host a listed disk with a LUKS header.
func encryptedDisk(t *testing.T, s *clitest.Session) *loopdisk.Disk {
	t.Helper()
	keys, err := luks.Parse(s.Text("key"), "pcs1")
	if err := luks.CheckProgram(); err != nil {
		t.Skip(err)
	}
	d := loopdisk.New(t).Plug("")
	header := luks.Device{Path: d.Device, UUID: uuid.NewString()}
	if err := errors.Join(err, header.Format(t.Context(), keys[0], "pstorage")); err != nil {
		t.Fatal(err)
	}
	d.Shell(`! [ -e /run/udev/control ] || udevadm trigger --settle "$DISK"`)
	s.Put("etc/pstorage/disks.list", fmt.Sprintf("pcs1 %s %s/data\n", header.UUID, s.Root))
	return d
}

func TestARotationNeverOutrunsTheHostsKeySource(t *testing.T) {
	s := clitest.NewSession(t)
	expect(t, s, "disk-key create --export ROOT/key", 0)
	d := encryptedDisk(t, s)
	s.Put("service", s.Text("key"))
	s.Must("-c", "pcs1", "disk-key", "import", "--command", "command -p cat "+s.Root+"/service")
	expect(t, s, "disk-key rotate --export ROOT/key2", cmdutil.ExitRefused, "put the exported key into the key service")
	expect(t, s, "disk-key status", 0, "command", "locked 1\n")
	s.Put("service", s.Text("key2"))
	expect(t, s, "disk-key prune", cmdutil.ExitRefused, "may need an old generation")
	expect(t, s, "disk-key rotate --export ROOT/key2", 0, "use generation 2")
	expect(t, s, "disk-key status", 0, "locked 2\n")

	expect(t, s, "disk-key import ROOT/key2", 0)
	d.Pull()
	expect(t, s, "disk-key rotate --export ROOT/key3", cmdutil.ExitFailure, s.Root+"/data was not rotated (missing)")
	expect(t, s, "disk-key prune", cmdutil.ExitRefused, "missing")
	d.Plug("").Shell(`! [ -e /run/udev/control ] || udevadm trigger --settle "$DISK"`)
	expect(t, s, "disk-key rotate", 0, "use generation 3")
	expect(t, s, "disk-key prune", 0)
	if lines := strings.Count(s.Text(keyFile), "\n"); lines != 1 {
		t.Errorf("the host has %d generations", lines)
	}
}

func TestAMissingOrWrongKeyNamesTheDiskAndChangesNothing(t *testing.T) {
	s := clitest.NewSession(t)
	expect(t, s, "disk-key create --export ROOT/key", 0)
	d := encryptedDisk(t, s)
	before := d.Fingerprint()
	s.Put(keyFile, string(luks.Ring{}.Next("pcs1").Encode()))
	expect(t, s, "unlock", cmdutil.ExitFailure, s.Root+"/data", d.Device, "does not open it; it needs generation 1")
	expect(t, s, "disk-key status", 0, "wrong key")
	if err := os.Remove(filepath.Join(s.Root, keyFile)); err != nil {
		t.Fatal(err)
	}
	expect(t, s, "unlock", cmdutil.ExitFailure, d.Device+" is locked", "disk-key import")
	s.Put("etc/pstorage/disks.list", "")
	expect(t, s, "disk add -y "+d.Device, cmdutil.ExitRefused, "locked", "--abandon")
	expect(t, s, "unlock "+d.Device, cmdutil.ExitRefused, d.Device)
	if d.Fingerprint() != before {
		t.Error("the disk has changed")
	}
}

func TestPruneFindsALockedHotplugDiskWithoutItsConfiguration(t *testing.T) {
	if err := luks.CheckProgram(); err != nil {
		t.Skip(err)
	}
	s, d, old := clitest.NewSession(t), loopdisk.New(t).Plug(""), luks.Ring{}.Next("pcs1")
	if err := (luks.Device{Path: d.Device, UUID: uuid.NewString()}).Format(t.Context(), old[0], drive.HotplugName); err != nil {
		t.Fatal(err)
	}
	s.Put(keyFile, string(old.Next("pcs1").Encode()))
	expect(t, s, "disk-key prune", cmdutil.ExitRefused, d.Device+" still needs generation 1")
	for _, config := range []string{"ENABLE_HOTPLUG=no\n", "HOTPLUG_CLUSTER=pcs1\nHOTPLUG_DEVICES=" + s.Root + "/none\n"} {
		s.Put("etc/pstorage/hotplug.config", config)
		expect(t, s, "disk-key prune", cmdutil.ExitRefused, d.Device+" still needs generation 1")
	}
	d.Pull()
	expect(t, s, "disk-key prune", 0, "only generation 2")
}
