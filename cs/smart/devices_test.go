package smart

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// host builds the directories that a kernel would show.
type host struct {
	t *testing.T
	system
}

func newHost(t *testing.T) host {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return host{t, system(dir)}
}

func (h host) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h host) write(path, text string) {
	h.t.Helper()
	h.must(os.MkdirAll(filepath.Dir(h.path(path)), 0o700))
	h.must(os.WriteFile(h.path(path), []byte(text), 0o700))
}

func (h host) link(path, target string) {
	h.t.Helper()
	h.must(os.MkdirAll(filepath.Dir(h.path(path)), 0o700))
	h.must(os.Symlink(h.path(target), h.path(path)))
}

// device adds a device on a bus, which is made of others.
func (h host) device(bus, name string, members ...string) {
	dir := filepath.Join("sys/devices", bus, "block", name)
	h.write(dir+"/size", "2048\n")
	if bus != "virtual" {
		h.write(dir+"/device/model", "Model of "+name+"  \n")
	}
	h.write("dev/"+name, "")
	h.link("sys/block/"+name, dir)
	h.link("sys/class/block/"+name, dir)
	for _, m := range members {
		h.link(dir+"/slaves/"+m, "sys/class/block/"+m)
	}
}

func (h host) partition(disk, name string) {
	h.write("sys/block/"+disk+"/"+name+"/partition", "1\n")
	h.write("dev/"+name, "")
	h.link("sys/class/block/"+name, "sys/block/"+disk+"/"+name)
}

// layered returns a host with a logical volume on an array of two partitions and a whole disk.
func layered(t *testing.T) host {
	h := newHost(t)
	for _, name := range []string{"sda", "sdb", "nvme0n1"} {
		h.device("pci0", name)
	}
	h.partition("sda", "sda1")
	h.partition("sda", "sda2")
	h.partition("nvme0n1", "nvme0n1p1")
	h.device("virtual", "md0", "sda1", "nvme0n1p1")
	h.partition("md0", "md0p1")
	h.device("virtual", "dm-0", "md0p1", "sdb", "sda2")
	return h
}

func TestDisksAreFoundBelowPartitionsArraysAndVolumes(t *testing.T) {
	h := layered(t)
	for device, want := range map[string][]string{"sdb": {"sdb"}, "sda2": {"sda"}, "md0p1": {"nvme0n1", "sda"}, "dm-0": {"nvme0n1", "sda", "sdb"}, "gone": nil} {
		if got := disksBelow(h.path("sys/class/block", device), 0); !slices.Equal(got, want) {
			t.Errorf("%s is on %v, want %v", device, got, want)
		}
	}
}

func TestFileSystemsWithNumbersOfTheirOwnAreFoundByTheirMounts(t *testing.T) {
	h := layered(t)
	h.link("dev/mapper/vg-lv", "dev/dm-0")
	h.link("sys/fs/btrfs/some-uuid/devices/sda2", "sys/class/block/sda2")
	h.link("sys/fs/btrfs/some-uuid/devices/sdb", "sys/class/block/sdb")
	h.write("proc/self/mounts", "/dev/mapper/vg-lv / other rw 0 0\n/dev/sdb /my\\040disks btrfs rw 0 0\ntmpfs /run tmpfs rw 0 0\n")
	for path, want := range map[string][]string{"/my disks/cs1": {"sda2", "sdb"}, "/my disks2": {"dm-0"}, "/run/cs1": nil} {
		var got []string
		for _, dir := range h.devicesOf(path, "0:33") {
			got = append(got, filepath.Base(dir))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s is on %v, want %v", path, got, want)
		}
	}
}

func TestAModelNameThatIsNoUTF8CanBeSent(t *testing.T) {
	h := layered(t)
	h.write("sys/block/sda/device/model", "Odd\xff\xff \n")
	if got := h.identify("sda").model; got != "Odd?" {
		t.Errorf("%q", got)
	}
}

func TestOnlyTheHostsOwnDisksArePhysical(t *testing.T) {
	h := layered(t)
	h.device("platform/host3/session1", "sdc")
	h.device("pci0", "sr0")
	h.write("sys/block/sr0/removable", "1\n")
	h.device("pci0", "nvme0c0n1")
	h.write("sys/block/nvme0c0n1/hidden", "1\n")
	h.device("virtual/nvme-fabrics/ctl/nvme1", "nvme1n1")
	h.device("virtual/nvme-subsystem/nvme-subsys2", "nvme2n1")
	h.write("sys/block/nvme2n1/device/nvme2/transport", "tcp\n")
	h.device("virtual/nvme-subsystem/nvme-subsys3", "nvme3n1")
	h.write("sys/block/nvme3n1/device/nvme3/transport", "pcie\n")
	if got, want := h.physical(), []string{"nvme0n1", "nvme3n1", "sda", "sdb"}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
