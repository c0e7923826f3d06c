package advice

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"pstorage/cs/store"
	"pstorage/itest/harness/loopdisk"
)

const gigabyte = 1 << 30

func TestJournalsFollowTheDisksAndTheCacheGetsTheRest(t *testing.T) {
	servers := []Space{{Dir: "a", Total: 2000 * gigabyte}, {Dir: "b", Total: 1000 * gigabyte}}
	for ssd, want := range map[int64][3]int64{ // in GB, rounded down
		21:   {6, 3, 9},
		100:  {16, 15, 58},
		2000: {16, 16, 512},
		2:    {1, 0, 0},
	} {
		shares, err := Divide(servers, []Space{{Total: ssd * gigabyte, Free: ssd * gigabyte}}, 512*gigabyte)
		if err != nil {
			t.Fatal(err)
		}
		s := shares[0]
		if got := [3]int64{s.Journals[0].Size / gigabyte, s.Journals[1].Size / gigabyte, s.Cache / gigabyte}; got != want {
			t.Errorf("an SSD of %d GB: %v, want %v", ssd, got, want)
		}
	}
}

func TestWhatIsProposedFits(t *testing.T) {
	space := rapid.Custom(func(t *rapid.T) Space {
		total := rapid.Int64Range(0, 1<<46).Draw(t, "total")
		return Space{Total: total, Free: total - rapid.Int64Range(0, total).Draw(t, "used")}
	})
	rapid.Check(t, func(t *rapid.T) {
		servers := rapid.SliceOfN(space, 0, 20).Draw(t, "servers")
		shares, err := Divide(servers, rapid.SliceOfN(space, 1, 4).Draw(t, "ssds"), rapid.SampledFrom([]int64{0, 512 * gigabyte}).Draw(t, "cache"))
		journals := 0
		for _, s := range shares {
			if s.JournalBytes()+s.Cache > s.usable() {
				t.Fatalf("too much: %+v", s)
			}
			for _, j := range s.Journals {
				if journals++; j.Size < store.MinJournal || j.Size > MaxJournal {
					t.Fatalf("%+v", j)
				}
			}
		}
		if err == nil && journals != len(servers) {
			t.Fatalf("%d journals for %d servers", journals, len(servers))
		}
	})
}

// machine returns a host in which each folder is named after its disk. files are added to its
// sysfs.
func machine(t *testing.T, files map[string]string) Host {
	sys := t.TempDir()
	write := func(path, text string) {
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text+"\n"), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	for disk, bus := range map[string]string{
		"sda": "0000:00:01.0/0000:03:00.0/host0/0:0:0:0", "sdb": "0000:00:01.0/0000:03:00.0/host0/0:0:1:0",
		"sdc": "0000:00:01.0/0000:04:00.0/host1/1:0:0:0", "root": "0000:00:17.0/ata1", "virtual": "0000:00:05.0/virtio2",
	} {
		write(filepath.Join(sys, "devices", bus, "model"), disk)
		write(filepath.Join(sys, disk, "queue/rotational"), "1")
		if err := os.Symlink(filepath.Join(sys, "devices", bus), filepath.Join(sys, disk, "device")); err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range files {
		write(filepath.Join(sys, name), text)
	}
	return Host{
		sysBlock: sys,
		devices: func(path string) (devices, disks []string) {
			disk := cmp.Or(strings.Split(path, "/")[0], "root")
			return []string{filepath.Join(sys, disk, disk+"1")}, []string{disk}
		},
		mountOptions: func(string) []string { return strings.Split(files["options"], ",") },
		flushTime: func(string) time.Duration {
			took, _ := time.ParseDuration(cmp.Or(files["flush"], "8ms"))
			return took
		},
	}
}

func TestEachWarningHasItsCause(t *testing.T) {
	type files = map[string]string
	const cacheType = "sda/device/scsi_disk/0:0:0:0/cache_type"
	for _, test := range []struct {
		dir, other string
		files      files
		want       string // empty: no warning
	}{
		{"sda", "sdc", files{"sda/sda1/start": "2048"}, ""},
		{"sda", "sdc", files{"sda/sda1/start": "63"}, "not aligned"},
		{"sda", "sdc", files{"sda/sda1/alignment_offset": "3584"}, "not aligned"},
		{"sda", "sdc", files{"sda/md/level": "raid5"}, "a RAID array (raid5)"},
		{"sda", "sdc", files{"options": "rw,nobarrier"}, "nobarrier"},
		{"sda", "sdc", files{cacheType: "write back", "sda/queue/write_cache": "write through"}, "not to flush it"},
		{"sda", "sdc", files{cacheType: "write back", "sda/queue/write_cache": "write back"}, ""},
		{"sda", "sdc", files{cacheType: "write through", "sda/queue/write_cache": "write through"}, ""},
		{"sda", "sdc", files{"flush": "200us"}, "battery-backed"},
		{"sda", "sdc", files{"flush": "200us", "sda/queue/rotational": "0"}, ""},
		{"virtual", "sdc", files{"flush": "200us"}, ""},
		{"sda", "sdb", nil, "same controller (0000:03:00.0) as sdb"},
		{"sda", "sda/other", nil, "same disk as sda/other"},
		{"root/cs", "sdc", nil, "the system disk"},
	} {
		got := machine(t, test.files).OfServer(test.dir, []string{test.other})
		if test.want == "" && len(got) > 0 || test.want != "" && (len(got) != 1 || !strings.Contains(got[0], test.want)) {
			t.Errorf("%+v: %q", test, got)
		}
	}
}

func TestAJournalBelongsOnAnSSDOrOnTheDiskOfItsServer(t *testing.T) {
	h := machine(t, map[string]string{"sdc/queue/rotational": "0"})
	for dir, want := range map[string]int{"sda/journal": 0, "sdb": 1, "sdc": 0} {
		if got := h.OfSSD(dir, []string{"sda"}); len(got) != want {
			t.Errorf("%s: %q", dir, got)
		}
	}
}

func TestTheKernelTellsOfAMisalignedPartitionWithoutBarriers(t *testing.T) {
	dir := t.TempDir()
	loopdisk.New(t).Plug("").Shell(`echo 'start=63' | sfdisk -q --no-tell-kernel "$DISK"; partx -u "$DISK"; ` +
		`mkfs.ext4 -q "$DISK"p1; mount -o barrier=0 "$DISK"p1 ` + dir)
	got := ThisHost().ofAny(dir)
	if len(got) != 2 || !strings.Contains(got[0], "not aligned") || !strings.Contains(got[1], "nobarrier") {
		t.Errorf("%q", got)
	}
	if left, _ := os.ReadDir(dir); flushTime(dir) <= 0 || len(left) != 1 {
		t.Errorf("flushes are not timed, or files are left: %v", left)
	}
}
