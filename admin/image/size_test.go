package image

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func toolDirectory(t *testing.T) string {
	if _, err := exec.LookPath(Tool); err != nil {
		t.Skip("no " + Tool + " here")
	}
	return t.TempDir()
}

func writeFile(t *testing.T, file string, data []byte) {
	t.Helper()
	if err := os.WriteFile(file, data, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestExtentsThatTheToolSkipsOrShiftsAreRefused(t *testing.T) {
	dir := toolDirectory(t)
	file := filepath.Join(dir, "d.vmdk")
	vmdk, _ := Named("vmdk")
	writeFile(t, filepath.Join(dir, "flat"), make([]byte, 1<<20))
	tool(t, "create", "-f", "vmdk", filepath.Join(dir, "sparse"), "1M")
	for line, want := range map[string]error{
		`RW 2048 SPARSE "sparse"`: nil, `RW 1024 SPARSE "sparse"`: ErrDamaged, "RW 2048 ZERO": ErrMisread,
		`RDONLY 2048 FLAT "flat" 0`: ErrMisread, `rw 2048 FLAT "flat" 0`: ErrMisread, `RW 2048 VMFSRDM "flat"`: ErrMisread,
		"\nRW 2048 FLAT \"flat\" 0": ErrMisread, "\nRW 2048 SPARSE \"sparse\"\nRW 2048 ZERO": ErrMisread,
	} {
		writeFile(t, file, []byte(descriptorMark+"\nCID=1\nparentCID=ffffffff\ncreateType=\"monolithicFlat\"\n"+line+"\nRW 2048 FLAT \"flat\" 0\n"))
		if _, _, err := Inspect(t.Context(), file, vmdk); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", line, err, want)
		}
	}
}

func TestTheFilesBehindAQcow2ImageAreChecked(t *testing.T) {
	dir := toolDirectory(t)
	at := func(name string) string { return filepath.Join(dir, name) }
	writeFile(t, at("base.vhd"), append(make([]byte, 1<<20), vhdFooter(fixedVHD, 1<<20)...))
	tool(t, "create", "-f", "vmdk", "-o", "subformat=monolithicFlat", at("base.vmdk"), "1M")
	tool(t, "create", "-f", "qcow2", "-F", "vmdk", "-b", at("base.vmdk"), at("on-vmdk"))
	tool(t, "create", "-f", "qcow2", "-o", "data_file="+at("data"), at("external"), "1M")
	if err := errors.Join(os.Truncate(at("base-flat.vmdk"), 4096), os.Truncate(at("data"), 4096)); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"on-vmdk", "external"} {
		if _, _, err := Inspect(t.Context(), at(name), formats[1]); !errors.Is(err, ErrCut) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := checkFileSize(at("base.vhd"), "vhd", 1<<20-sector); !errors.Is(err, ErrMisread) {
		t.Errorf("a VHD image that the tool sizes by its geometry: %v", err)
	}
}
