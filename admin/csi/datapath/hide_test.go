package datapath

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTheLVMFilterIsExtendedOnlyWhereThatIsSafe(t *testing.T) {
	const refused = ""
	for before, want := range map[string]string{
		"# global_filter = [ \"a|.*|\" ]\n":          "# global_filter = [ \"a|.*|\" ]\n\ndevices {\n\tglobal_filter = [@]\n}\n",
		`devices { global_filter=["a|.*|"] }`:        `devices { global_filter=[@, "a|.*|"] }`,
		"global_filter =\n[ # own\n\"r|sd[ab]|\" ]":  "global_filter =\n[@,  # own\n\"r|sd[ab]|\" ]",
		`global_filter = "r|sdb|"`:                   refused,
		`global_filter = []`:                         refused,
		"global_filter=['a']\nglobal_filter=['b']\n": refused,
	} {
		got, understood := withLVMEntries(before)
		if want = strings.ReplaceAll(want, "@", lvmEntries); got != want || understood != (want != refused) {
			t.Errorf("%q: got %q, want %q", before, got, want)
		}
		if again, _ := withLVMEntries(got); understood && again != got {
			t.Errorf("%q was changed again: %q", got, again)
		}
	}
}

func TestDevicesAreHiddenFromTheProgramsThatAHostHas(t *testing.T) {
	root := t.TempDir()
	if check(HideDevices(root)); len(ok(os.ReadDir(root))) > 0 {
		t.Error("a host without udev and LVM was changed")
	}
	for _, directory := range []string{"run/udev", "etc/lvm"} {
		check(os.MkdirAll(filepath.Join(root, directory), 0o755))
	}
	const filter = `devices { global_filter = ["a|.*|"] }`
	for _, name := range []string{"etc/lvm/lvm.conf", "etc/lvm/lvmlocal.conf"} {
		check(os.WriteFile(filepath.Join(root, name), []byte(filter), 0o644))
	}
	check(HideDevices(root))
	for name, want := range map[string]string{
		"etc/lvm/lvm.conf": filter, "etc/lvm/lvmlocal.conf": lvmEntries, "run/udev/rules.d/59-pstorage-csi.rules": "disk/by-pstorage/",
	} {
		if got := string(ok(os.ReadFile(filepath.Join(root, name)))); !strings.Contains(got, want) {
			t.Errorf("%s: %s", name, got)
		}
	}
}
