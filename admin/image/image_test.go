package image

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/itest/harness/effort"
)

func TestNamesTellFormatsInAnyCase(t *testing.T) {
	for file, want := range map[string]string{
		"a.qcow2": "qcow2", "A.QCOW2": "qcow2", "a.hds": "ploop", "a.ploop": "ploop", "a.vmdk": "vmdk", "a.VHD": "vhd", "a.vhdx": "vhdx", "a.Vdi": "vdi",
		"a.ova": "ova", "a.img": "raw", "a": "raw", "a.raw": "raw", "disk-flat.vmdk": "raw", "qcow2": "raw", "v1.2": "raw",
	} {
		if got, err := Of(file); got.Name != want || err != nil {
			t.Errorf("%s: %s, %v; want %s", file, got.Name, err, want)
		}
	}
	for _, file := range []string{"a.qcow2.gz", "a.img.XZ", "a.ovf", "a.tar", "a.zip", "vm.avhdx", "a.img.bz2"} {
		if got, err := Of(file); !errors.Is(err, ErrOther) {
			t.Errorf("%s: %s, %v; want ErrOther", file, got.Name, err)
		}
	}
	for name, want := range map[string]string{"QCOW2": "qcow2", "vpc": "vhd", "parallels": "ploop", "raw": "raw"} {
		if got, err := Named(name); got.Name != want || err != nil {
			t.Errorf("%s: %s, %v; want %s", name, got.Name, err, want)
		}
	}
	if _, err := Named("tape"); !errors.Is(err, ErrFormat) {
		t.Error(err)
	}
}

func TestWhatIsNoPlainDiskIsKnownByItsBeginning(t *testing.T) {
	if err := exec.Command("tar", "--version").Run(); err != nil {
		t.Skip("no tar here")
	}
	dir := t.TempDir()
	disk := filepath.Join(dir, "disk")
	if err := os.WriteFile(disk, bytes.Repeat([]byte("data"), 4096), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, packed := range []struct{ with, is string }{
		{"gzip -c disk", "gzip"}, {"bzip2 -c disk", "bzip2"}, {"xz -c disk", "xz"}, {"tar -cf - disk", "tar or OVA archive"},
		{"cat disk", ""}, {"echo '  <!DOCTYPE HTML><p>404'", "a text"}, {"true", ""},
		{`echo '<?xml version="1.0"?> <!-- a VM --> <ovf:Envelope xmlns:ovf="x">'`, "OVF descriptor"},
	} {
		cmd := exec.Command("sh", "-c", packed.with)
		cmd.Dir = dir
		out, err := cmd.Output()
		if err != nil {
			t.Errorf("%s: %v", packed.with, err)
			continue
		}
		kind, err := Identify(bytes.NewReader(out), int64(len(out)))
		if err != nil || !strings.Contains(kind.Name, packed.is) || (kind.Name == "") != (packed.is == "") {
			t.Errorf("%s is %q, %v; want %q", packed.with, kind.Name, err, packed.is)
		}
	}
}

// sample makes a disk with data at its beginning, in its middle, and near its end.
func sample(t *testing.T, file string) []byte {
	t.Helper()
	random := rand.NewChaCha8([32]byte{1})
	disk := make([]byte, 12<<20)
	for _, part := range [][]byte{disk[:1<<20], disk[6<<20 : 6<<20+5000], disk[len(disk)-9000:]} {
		if _, err := io.ReadFull(random, part); err != nil {
			t.Fatal(err)
		}
	}
	copy(disk[8<<20:], bytes.Repeat([]byte("a text that can be packed. "), 20000))
	if err := os.WriteFile(file, disk, 0o600); err != nil {
		t.Fatal(err)
	}
	return disk
}

func tool(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command(Tool, args...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %v: %s", args, err, out)
	}
}

// For an image that is cut off anywhere, the result is either the whole disk or an error.
func TestImagesThatAreCutOffAreNoticed(t *testing.T) {
	effort.Slow(t)
	if _, err := exec.LookPath(Tool); err != nil {
		t.Skip("no " + Tool + " here")
	}
	dir := t.TempDir()
	raw := filepath.Join(dir, "disk")
	disk := sample(t, raw)
	for _, made := range []struct{ format, options string }{
		{"qcow2", ""}, {"qcow2", "cluster_size=4096"}, {"qcow2", "extended_l2=on,cluster_size=64k"},
		{"qcow2", "packed"}, {"ploop", ""}, {"vdi", ""}, {"vdi", "static=on"},
		{"vmdk", ""}, {"vmdk", "subformat=streamOptimized"}, {"vhd", "force_size=on"}, {"vhd", "force_size=on,subformat=fixed"}, {"vhdx", ""},
	} {
		format, err := Named(made.format)
		if err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(dir, "image")
		args := []string{"convert", "-f", "raw", "-O", format.Tool, "-o", made.options, raw, file}
		switch made.options {
		case "":
			args = []string{"convert", "-f", "raw", "-O", format.Tool, raw, file}
		case "packed":
			args = []string{"convert", "-c", "-f", "raw", "-O", format.Tool, raw, file}
		}
		tool(t, args...)
		t.Run(strings.Trim(made.format+","+made.options, ","), func(t *testing.T) { cutAnywhere(t, file, disk, format) })
	}
}

func cutAnywhere(t *testing.T, file string, disk []byte, format Format) {
	image, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if size, _, err := Inspect(t.Context(), file, format); err != nil || size != int64(len(disk)) {
		t.Fatalf("the whole image: %d bytes, %v", size, err)
	}
	random := rand.New(rand.NewPCG(1, 2))
	cuts := []int{1, 100, 512, 4000, 10000, 40000, 70000}
	for range 12 {
		cuts = append(cuts, 1+random.IntN(len(image)-1))
	}
	for _, cut := range cuts {
		if err := os.WriteFile(file, image[:len(image)-cut], 0o600); err != nil {
			t.Fatal(err)
		}
		if _, _, err := Inspect(t.Context(), file, format); err != nil {
			continue
		}
		if out, err := exec.Command(Tool, "convert", "-f", format.Tool, "-O", "raw", file, file+".raw").CombinedOutput(); err != nil {
			t.Logf("%d bytes less: %s", cut, out)
			continue
		}
		if got, err := os.ReadFile(file + ".raw"); err != nil || !bytes.Equal(got[:min(len(got), len(disk))], disk) {
			t.Errorf("without its last %d bytes of %d it is taken, and is another disk (%v)", cut, len(image), err)
		}
	}
}

func TestImagesInSeveralFiles(t *testing.T) {
	if _, err := exec.LookPath(Tool); err != nil {
		t.Skip("no " + Tool + " here")
	}
	dir := t.TempDir()
	raw := filepath.Join(dir, "disk")
	disk := sample(t, raw)
	vmdk, err := Named("vmdk")
	if err != nil {
		t.Fatal(err)
	}
	for _, kind := range []struct{ name, extent string }{{"monolithicFlat", "x-flat.vmdk"}, {"twoGbMaxExtentSparse", "x-s001.vmdk"}} {
		file, extent := filepath.Join(dir, "x.vmdk"), filepath.Join(dir, kind.extent)
		tool(t, "convert", "-f", "raw", "-O", "vmdk", "-o", "subformat="+kind.name, raw, file)
		if size, _, err := Inspect(t.Context(), file, vmdk); err != nil || size != int64(len(disk)) {
			t.Errorf("%s: %d bytes, %v", kind.name, size, err)
		}
		if _, _, err := Inspect(t.Context(), extent, vmdk); kind.name != "monolithicFlat" && !errors.Is(err, errExtent) {
			t.Errorf("%s, without its descriptor: %v", kind.name, err)
		}
		info, err := os.Stat(extent)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(extent, info.Size()-1000); err != nil {
			t.Fatal(err)
		}
		if _, _, err := Inspect(t.Context(), file, vmdk); !errors.Is(err, ErrCut) {
			t.Errorf("%s, cut off: %v", kind.name, err)
		}
		if err := os.Remove(extent); err != nil {
			t.Fatal(err)
		}
		if _, _, err := Inspect(t.Context(), file, vmdk); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s, alone: %v", kind.name, err)
		}
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, bytes.Replace(text, []byte(`"`+kind.extent), []byte(`"`+raw), 1), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, _, err := Inspect(t.Context(), file, vmdk); !errors.Is(err, ErrElsewhere) {
			t.Errorf("%s that names another file of the host: %v", kind.name, err)
		}
	}
}

// The author of the image has made it depend on a parent, which the tool would ignore.
func TestDifferencesAloneAreNoImage(t *testing.T) {
	if _, err := exec.LookPath(Tool); err != nil {
		t.Skip("no " + Tool + " here")
	}
	dir := t.TempDir()
	for _, c := range []struct {
		format string
		change func(image []byte)
	}{
		{"vhd", func(image []byte) { image[63] = differencingVHD }},
		{"vdi", func(image []byte) { image[0x4c] = differencingVDI }},
		{"vhdx", func(image []byte) {
			region := bytes.Index(image, []byte("metadata"))
			item := region + bytes.Index(image[region:], []byte(parametersVHDX))
			image[region+int(image[item+16])+int(image[item+17])<<8+int(image[item+18])<<16+4] |= hasParentVHDX
		}},
		{"vmdk", func(image []byte) {
			copy(image[bytes.Index(image, []byte("parentCID=ffffffff")):], "parentCID=12345678")
		}},
	} {
		format, err := Named(c.format)
		if err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(dir, "x."+c.format)
		tool(t, "create", "-q", "-f", format.Tool, file, "16M")
		image, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		c.change(image)
		if err := os.WriteFile(file, image, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, _, err := Inspect(context.Background(), file, format); !errors.Is(err, ErrParent) {
			t.Errorf("%s: %v", c.format, err)
		}
	}
}

// File names that the tool would take for protocols or options still work.
func TestFilesHaveAnyName(t *testing.T) {
	if _, err := exec.LookPath(Tool); err != nil {
		t.Skip("no " + Tool + " here")
	}
	t.Chdir(t.TempDir())
	qcow2, err := Named("qcow2")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"2026-01-01T10:00.qcow2", "-f.qcow2", "nbd:x", "json:{}", "ein Bild, schön.qcow2", "диск.qcow2", "a=b,c"} {
		tool(t, "create", "-q", "-f", "qcow2", "plain", "1M")
		if err := os.Rename("plain", name); err != nil {
			t.Fatal(err)
		}
		if size, _, err := Inspect(t.Context(), name, qcow2); size != 1<<20 || err != nil {
			t.Errorf("%s: %d, %v", name, size, err)
		}
	}
}

func TestPartitionsTellHowLargeADiskIs(t *testing.T) {
	const mib = 1 << 20
	table := func(kind byte, first, n uint32) []byte {
		disk := make([]byte, 2*sector)
		disk[510], disk[511], disk[tableMBR+4] = 0x55, 0xaa, kind
		binary.LittleEndian.PutUint32(disk[tableMBR+8:], first)
		binary.LittleEndian.PutUint32(disk[tableMBR+12:], n)
		return disk
	}
	gpt := table(protectiveMBR, 1, 1<<32-1)
	copy(gpt[sector:], markGPT)
	binary.LittleEndian.PutUint64(gpt[sector+32:], 4*mib/sector-1)
	code := table(0x83, 2048, 1<<30)
	code[tableMBR] = 'x'
	for _, c := range []struct {
		name string
		disk []byte
		want int64
	}{
		{"MBR", table(0x83, 2048, 2048), 2 * mib}, {"GPT", gpt, 4 * mib}, {"a GPT of larger sectors", table(protectiveMBR, 1, 1<<32-1), 0},
		{"a file system's boot code", code, 0}, {"zeros", make([]byte, 4096), 0}, {"nothing", nil, 0},
	} {
		if got, err := DiskSize(bytes.NewReader(c.disk)); got != c.want || err != nil {
			t.Errorf("%s: %d, %v; want %d", c.name, got, err, c.want)
		}
	}
}

// VMware looks for the data of an image in the file that the image names: itself.
func TestAnImageThatDescribesItselfHasItsOwnName(t *testing.T) {
	if _, err := exec.LookPath(Tool); err != nil {
		t.Skip("no " + Tool + " here")
	}
	file := filepath.Join(t.TempDir(), "x.vmdk.partial")
	tool(t, "create", "-q", "-f", "vmdk", file, "1M")
	if err := renameExtent(file, "x.vmdk"); err != nil {
		t.Fatal(err)
	}
	d, err := describe(file)
	if err != nil || len(d.extents) != 1 || d.extents[0].file != "x.vmdk" || d.extents[0].sectors != 2048 {
		t.Errorf("%+v, %v", d, err)
	}
	tool(t, "check", "-q", "-f", "vmdk", file)
}
