package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/cli/image"
)

func TestConversionsThatMeanNothingAreRefused(t *testing.T) {
	s := newSession(t)
	s.run("", "create", "demo", "-s", "1M")
	there := filepath.Join(t.TempDir(), "there.img")
	if err := os.WriteFile(there, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]struct {
		code int
		why  string
	}{
		"convert a b":                              {exitUsage, "one of the two"},
		"convert volume:a volume:b":                {exitUsage, "one of the two"},
		"convert volume:demo":                      {exitUsage, "TO is missing"},
		"convert volume:demo x --format tape":      {exitUsage, "raw, qcow2, ploop, vmdk, vhd, vhdx, vdi"},
		"convert volume:demo x.qcow2.gz":           {exitUsage, "--format says"},
		"convert volume:demo -":                    {exitUsage, "is no pipe"},
		"convert - volume:x":                       {exitUsage, "is no pipe"},
		"convert /nowhere/x.img volume:x":          {exitFailure, "no such file"},
		"convert x volume:":                        {exitUsage, "needs a name"},
		"convert volume:demo " + there:             {exitRefused, "there already"},
		"convert volume:nowhere@x x":               {exitNotFound, "no such snapshot"},
		"convert x volume:demo --replicas 1:2:3:4": {exitUsage, "replicas"},
	} {
		if r := s.run("", strings.Fields(line)...); r.code != want.code || !strings.Contains(r.err, want.why) {
			t.Errorf("%s: exit %d, %s", line, r.code, r.err)
		}
	}
}

func TestAConversionThatCannotOpenItsVolumeLeavesNone(t *testing.T) {
	s, tools := newSession(t), t.TempDir()
	if err := os.WriteFile(filepath.Join(tools, image.Tool), []byte("#!/bin/sh\necho '[{\"virtual-size\": 1048576}]'\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", tools+":"+os.Getenv("PATH"))
	golden := filepath.Join(tools, "golden.raw")
	if err := os.WriteFile(golden, make([]byte, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	if r := s.run("", "convert", golden, "volume:golden"); r.code != exitUnreachable || len(s.meta.files) != 0 {
		t.Errorf("exit %d, %d volumes are left: %s", r.code, len(s.meta.files), r.err)
	}
}

// A compressed file, or an image whose name says nothing, would become a disk that no client can
// read.
func TestFilesThatBeginAsSomethingElseAreNotTakenForDisks(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []struct{ name, begins, why string }{
		{"cloud.img", "QFI\xfb\x00\x00\x00\x03", "is a qcow2 image: --format qcow2 reads it as that"},
		{"disk.raw", "KDMV", "--format vmdk"},
		{"disk.qcow2", "vhdxfile", "--format vhdx"},
		{"disk", "\x1f\x8b\x08", "packed with gzip"},
		{"disk.qcow2.xz", "\xfd7zXZ\x00", "packed with xz"},
		{"disk.gz", "in truth plain", "make a disk image of it first"},
		{"demo", "PSEXPORT", "import takes it"},
		{"page.img", "<!DOCTYPE html>", "a server has answered"},
	} {
		file := filepath.Join(dir, c.name)
		if err := os.WriteFile(file, append([]byte(c.begins), make([]byte, 4096)...), 0o600); err != nil {
			t.Fatal(err)
		}
		s := newSession(t)
		if r := s.run("", "convert", file, "volume:v"); r.code != exitUsage || !strings.Contains(r.err, c.why) || !strings.Contains(r.err, "--format raw takes") {
			t.Errorf("%s: exit %d, %s", c.name, r.code, r.err)
		}
		if format, err := imageFormat("raw", file, true); format.Name != "raw" || err != nil {
			t.Errorf("%s as it is: %s, %v", c.name, format.Name, err)
		}
	}
}

// For a raw disk, nothing else tells that its end is missing.
func TestADiskThatIsSmallerThanItsPartitionsIsWarnedOf(t *testing.T) {
	file := filepath.Join(t.TempDir(), "disk.img")
	disk := make([]byte, 1<<20)
	copy(disk[446:], []byte{0, 0, 0, 0, 0x83, 0, 0, 0, 0, 8, 0, 0, 0, 8, 0, 0}) // from 1 MiB on, 1 MiB
	disk[510], disk[511] = 0x55, 0xaa
	if err := os.WriteFile(file, disk, 0o600); err != nil {
		t.Fatal(err)
	}
	var said strings.Builder
	a := &app{err: &said}
	a.warnOfPartitions(file, 2<<20)
	if said.Len() > 0 {
		t.Errorf("of a whole one: %s", said.String())
	}
	a.warnOfPartitions(file, 1<<20)
	if !strings.Contains(said.String(), "has 1MB, and its partitions are those of a disk of 2MB") {
		t.Errorf("%q", said.String())
	}
}
