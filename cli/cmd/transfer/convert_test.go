package transfer_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
)

func TestConversionsThatMeanNothingAreRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	s := clitest.NewSession(t)
	s.Run("", "create", "demo", "-s", "1M")
	there := filepath.Join(t.TempDir(), "there.img")
	if err := os.WriteFile(there, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]struct {
		code int
		why  string
	}{
		"convert a b":                              {cmdutil.ExitUsage, "one argument must be a volume"},
		"convert volume:a volume:b":                {cmdutil.ExitUsage, "one argument must be a volume"},
		"convert volume:demo":                      {cmdutil.ExitUsage, "TO is missing"},
		"convert volume:demo x --format tape":      {cmdutil.ExitUsage, "raw, qcow2, ploop, vmdk, vhd, vhdx, vdi"},
		"convert volume:demo x.qcow2.gz":           {cmdutil.ExitUsage, "specify the output format"},
		"convert volume:demo -":                    {cmdutil.ExitUsage, "to a pipe"},
		"convert - volume:x":                       {cmdutil.ExitDamaged, "standard input is empty"},
		"convert volume:demo x.ova":                {cmdutil.ExitUsage, "can only be read"},
		"convert volume:demo nbd://localhost/x":    {cmdutil.ExitUsage, "cannot be a URL"},
		"convert ftp://localhost/x volume:x":       {cmdutil.ExitUsage, "must be http, https, nbd or nbd+unix"},
		"convert nbd+unix:///x volume:x":           {cmdutil.ExitUsage, "socket is missing"},
		"convert - volume:demo":                    {cmdutil.ExitRefused, "already exists"},
		"convert - volume:x --size 0":              {cmdutil.ExitUsage, "invalid --size"},
		"convert x volume:x --size 1G":             {cmdutil.ExitUsage, "only to a pipe"},
		"convert x.vmdk volume:x --disk 1":         {cmdutil.ExitUsage, "only to an OVA"},
		"convert /nowhere/x.img volume:x":          {cmdutil.ExitFailure, "no such file"},
		"convert x volume:":                        {cmdutil.ExitUsage, "name is required"},
		"convert volume:demo " + there:             {cmdutil.ExitRefused, "already exists"},
		"convert volume:nowhere@x x":               {cmdutil.ExitNotFound, "no such snapshot"},
		"convert x volume:demo --replicas 1:2:3:4": {cmdutil.ExitUsage, "invalid replica count"},
	} {
		if r := s.Run("", strings.Fields(line)...); r.Code != want.code || !strings.Contains(r.Err, want.why) {
			t.Errorf("%s: exit %d, %s", line, r.Code, r.Err)
		}
	}
}

func TestAConversionThatCannotOpenItsVolumeLeavesNone(t *testing.T) {
	s, golden := clitest.NewSession(t), filepath.Join(t.TempDir(), "golden.raw")
	if err := os.WriteFile(golden, make([]byte, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	if r := s.Run("", "convert", golden, "volume:golden"); r.Code != cmdutil.ExitUnreachable || len(s.Meta.Files) != 0 {
		t.Errorf("exit %d, %d volumes are left: %s", r.Code, len(s.Meta.Files), r.Err)
	}
}

// A compressed file, or an image whose name says nothing, would become a disk that no client can
// read.
func TestFilesThatBeginAsSomethingElseAreNotTakenForDisks(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir) // without qemu-img
	for _, c := range []struct{ name, begins, why string }{
		{"cloud.img", "QFI\xfb\x00\x00\x00\x03", "is a qcow2 image; use --format qcow2"},
		{"disk.raw", "KDMV", "--format vmdk"},
		{"disk.qcow2", "vhdxfile", "--format vhdx"},
		{"disk", "\x1f\x8b\x08", "compressed with gzip"},
		{"disk.qcow2.xz", "\xfd7zXZ\x00", "compressed with xz"},
		{"disk.gz", "in truth plain", "into a supported disk image first"},
		{"demo", "PSEXPORT", "with pstorage import"},
		{"web.diff", "rbd diff v1\n", "is an RBD diff, not a disk image; apply it with pstorage import"},
		{"web.img", "rbd image v2\n", "with pstorage import"},
		{"page.img", "<!DOCTYPE html>", "an error page"},
	} {
		file := filepath.Join(dir, c.name)
		if err := os.WriteFile(file, append([]byte(c.begins), make([]byte, 4096)...), 0o600); err != nil {
			t.Fatal(err)
		}
		s := clitest.NewSession(t)
		if r := s.Run("", "convert", file, "volume:v"); r.Code != cmdutil.ExitUsage || !strings.Contains(r.Err, c.why) ||
			!strings.Contains(r.Err, "--format raw to copy") {
			t.Errorf("%s: exit %d, %s", c.name, r.Code, r.Err)
		}
		if r := s.Run("", "convert", file, "volume:v", "--format", "raw"); strings.Contains(r.Err, "--format raw to copy") {
			t.Errorf("%s as it is: %s", c.name, r.Err)
		}
	}
}
