package cli

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestPloopHasOptionsOfItsOwn(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	disk := filepath.Join(dir, "DiskDescriptor.xml")
	if r := s.run("", "-c", "pcs1", "ploop", "init", "-s", "64m", "-b", "128", "-t", "none", filepath.Join(dir, "a.hds")); r.code != exitOK {
		t.Fatalf("exit %d: %s", r.code, r.err)
	}
	if r := s.run("", "ploop", "info", "-s", disk); r.code != exitOK || !strings.Contains(r.out, "blocksize:\t128\n") {
		t.Errorf("exit %d: %s%s", r.code, r.out, r.err)
	}
	if r := s.run("", "ploop", "snapshot-list", disk, "--nosuch"); r.code != 38 || strings.Contains(r.err, "see above") {
		t.Errorf("exit %d: %s", r.code, r.err)
	}
}
