package ploop_test

import (
	"path/filepath"
	"strings"
	"testing"

	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
)

func TestPloopHasOptionsOfItsOwn(t *testing.T) {
	s, dir := clitest.NewSession(t), t.TempDir()
	disk := filepath.Join(dir, "DiskDescriptor.xml")
	if r := s.Run("", "-c", "pcs1", "ploop", "init", "-s", "64m", "-b", "128", "-t", "none", filepath.Join(dir, "a.hds")); r.Code != cmdutil.ExitOK {
		t.Fatalf("exit %d: %s", r.Code, r.Err)
	}
	if r := s.Run("", "ploop", "info", "-s", disk); r.Code != cmdutil.ExitOK || !strings.Contains(r.Out, "blocksize:\t128\n") {
		t.Errorf("exit %d: %s%s", r.Code, r.Out, r.Err)
	}
	if r := s.Run("", "ploop", "snapshot-list", disk, "--nosuch"); r.Code != 38 || strings.Contains(r.Err, cmdutil.ErrPrinted.Error()) {
		t.Errorf("exit %d: %s", r.Code, r.Err)
	}
}
