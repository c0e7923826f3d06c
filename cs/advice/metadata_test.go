package advice

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyARealHardDiskCountsAsShared(t *testing.T) {
	h := machine(t, map[string]string{"sdc/queue/rotational": "0"})
	t.Chdir(t.TempDir())
	h.devices = func(path string) (devices, disks []string) { return nil, []string{filepath.Base(path)} }
	for disk, want := range map[string]string{"sda": "sda", "sdc": "", "virtual": ""} {
		if err := errors.Join(os.MkdirAll(disk, 0o700), os.MkdirAll("sdb", 0o700)); err != nil {
			t.Fatal(err)
		}
		if got := h.SharedHardDisk(disk+"/new/mds", []string{"sdb", disk + "/cs"}); got != want {
			t.Errorf("%s: %q, want %q", disk, got, want)
		}
	}
	if got := h.SharedHardDisk("sda", []string{"sdb"}); got != "" {
		t.Errorf("separate disks share %s", got)
	}
}
