package admin

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// For a raw disk, nothing else tells that its end is missing.
func TestADiskThatIsSmallerThanItsPartitionsIsWarnedOf(t *testing.T) {
	disk := make([]byte, 1<<20)
	copy(disk[446:], []byte{0, 0, 0, 0, 0x83, 0, 0, 0, 0, 8, 0, 0, 0, 8, 0, 0}) // from 1 MiB on, 1 MiB
	disk[510], disk[511] = 0x55, 0xaa
	var said strings.Builder
	c := &conversion{transfer: &transfer{Client: New(Config{Notify: func(n Notice) { said.WriteString(n.Text) }})}}
	c.warnOfPartitionsIn("disk.img", bytes.NewReader(disk), 2<<20)
	if said.Len() > 0 {
		t.Errorf("of a whole one: %s", said.String())
	}
	c.warnOfPartitionsIn("disk.img", bytes.NewReader(disk), 1<<20)
	if !strings.Contains(said.String(), "is 1MiB, but its partition table describes a disk of 2MiB") {
		t.Errorf("%q", said.String())
	}

	said.Reset()
	backing := filepath.Join(t.TempDir(), "base.img")
	if err := os.WriteFile(backing, disk, 0o600); err != nil {
		t.Fatal(err)
	}
	if c.noteBacking("top.qcow2", backing); !strings.Contains(said.String(), "base.img may be truncated") {
		t.Errorf("of a backing file: %q", said.String())
	}
}
