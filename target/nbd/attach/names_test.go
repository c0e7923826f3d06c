package attach

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// links returns all links of a host, with their destinations.
func (b *bench) links() map[string]string {
	all := map[string]string{}
	filepath.WalkDir(b.Links, func(path string, e os.DirEntry, err error) error {
		if err == nil && e.Type()&os.ModeSymlink != 0 {
			to, _ := os.Readlink(path)
			all[strings.TrimPrefix(path, b.Links+"/")] = filepath.Base(to)
		}
		return nil
	})
	return all
}

func (b *bench) wantLinks(want map[string]string) {
	b.t.Helper()
	if got := b.links(); !maps.Equal(got, want) {
		b.t.Errorf("links %v, want %v", got, want)
	}
}

func (b *bench) partition(number string, there bool) {
	b.kernel.mu.Lock()
	defer b.kernel.mu.Unlock()
	defer b.kernel.announce()
	path := filepath.Join(b.Sysfs, "nbd0", "nbd0p"+number)
	err := os.Remove(path)
	if there {
		err = os.Mkdir(path, 0o755)
	}
	if err != nil {
		b.t.Fatal(err)
	}
}

func TestAVolumeInAFolderHasALinkThere(t *testing.T) {
	b := newBench(t)
	r := Record{Volume: "web/db 1", Device: b.devicePath(0)}
	if err := b.makeLinks(r); err != nil {
		t.Fatal(err)
	}
	b.wantLinks(map[string]string{"web/db 1": "nbd0", "web%2Fdb%201": "nbd0"})
	if err := b.forget(r.Volume); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(b.Links); err != nil || len(left) != 0 {
		t.Error(left, err)
	}
}

func TestNoLinkLeavesItsFolder(t *testing.T) {
	h := &Host{Links: "/links"}
	for volume, want := range map[string][]string{
		"v": {"/links/v"}, "v@monday": {"/links/v@monday"}, "../v": {"/links/..%2Fv"}, "/v": {"/links/%2Fv"},
		"a//v": {"/links/a%2F%2Fv"}, "a/../../v": {"/links/a%2F..%2F..%2Fv"},
	} {
		if got := h.linkPaths(volume); !slices.Equal(got, want) {
			t.Errorf("%q: %q", volume, got)
		}
	}
}

func TestPartitionsHaveLinks(t *testing.T) {
	b := newBench(t)
	b.start(1)
	b.partition("1", true)
	b.partition("2", true)
	b.until("links of partitions", func() bool { return len(b.links()) == 3 })
	b.wantLinks(map[string]string{"v": "nbd0", "v-part1": "nbd0p1", "v-part2": "nbd0p2"})
	b.partition("2", false)
	b.until("the link of a partition has gone", func() bool { return len(b.links()) == 2 })
	if _, err := b.Unmap(t.Context(), "v", false); err != nil {
		t.Fatal(err)
	}
	b.wantLinks(map[string]string{})
}

func TestAVolumeNamedLikeAPartitionKeepsItsLink(t *testing.T) {
	b := newBench(t)
	b.start(1)
	other := Record{Volume: "v-part1", Device: b.devicePath(1), Index: 1}
	if err := b.makeLinks(other); err != nil {
		t.Fatal(err)
	}
	b.partition("1", true)
	if _, err := b.linkPartitions(Record{Volume: "v", Device: b.devicePath(0)}, nil); err != nil {
		t.Fatal(err)
	}
	b.wantLinks(map[string]string{"v": "nbd0", "v-part1": "nbd1"})
}
