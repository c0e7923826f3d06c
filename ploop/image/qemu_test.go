package image

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/blockstore/blocktest"
	"pstorage/ploop/imagetest"
)

func qemuImg(t *testing.T, args ...string) {
	t.Helper()
	if _, err := exec.LookPath("qemu-img"); err != nil {
		t.Skip("needs qemu-img")
	}
	if out, err := exec.Command("qemu-img", args...).CombinedOutput(); err != nil {
		t.Fatalf("qemu-img %q: %v: %s", args, err, out)
	}
}

func openOS(t *testing.T, name string, write bool) *Disk {
	t.Helper()
	f, err := OpenFile(name, write)
	if err != nil {
		t.Fatal(err)
	}
	d, err := Open([]File{f}, Options{ReadOnly: !write})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func changeAll(t *testing.T, d *Disk, model *imagetest.Disk, rnd *rand.Rand) {
	t.Helper()
	for range 50 {
		if err := model.Change(rnd, d, 5000); err != nil {
			t.Fatal(err)
		}
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestQemuReadsWhatIsWrittenHere(t *testing.T) {
	const size = 40 << 20
	for version := 1; version <= 2; version++ {
		t.Run(fmt.Sprintf("Version%d", version), func(t *testing.T) {
			t.Parallel()
			rnd := rand.New(rand.NewPCG(1, uint64(version)))
			name, raw := filepath.Join(t.TempDir(), "a.hds"), filepath.Join(t.TempDir(), "raw")
			f, err := createFile(name)
			if err != nil {
				t.Fatal(err)
			}
			if err := Create(f, Geometry{Version: version, Size: size, Cluster: DefaultCluster}); err != nil {
				t.Fatal(err)
			}
			f.Close()
			model := imagetest.New(size)
			for range 2 {
				changeAll(t, openOS(t, name, true), model, rnd)
				qemuImg(t, "check", "-f", "parallels", name)
				qemuImg(t, "convert", "-f", "parallels", "-O", "raw", name, raw)
				plain := openRawFile(t, raw)
				model.Compare(t, plain)
				plain.Close()
			}
		})
	}
}

func TestQemuReadsTheDirtyBitmapsOfAnImage(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("nbdinfo"); err != nil {
		t.Skip("needs nbdinfo and qemu-nbd")
	}
	const id = "01000000-0000-0000-0000-000000000000"
	name := filepath.Join(t.TempDir(), "a.hds")
	qemuImg(t, "create", "-f", "parallels", name, "64M")
	d := openOS(t, name, true)
	if err := d.AddBitmap([16]byte{1}, 64<<10); err != nil {
		t.Fatal(err)
	}
	blocktest.Must(t, d, blocktest.Write(1<<20, blocktest.Bytes(1, 4096)))
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("nbdinfo", "--map=qemu:dirty-bitmap:"+id, "--", "[", "qemu-nbd", "-r", "-B", id, "-f", "parallels", name, "]").CombinedOutput()
	const want = "0 1048576 0 clean 1048576 65536 1 dirty 1114112 65994752 0 clean"
	if got := strings.Join(strings.Fields(string(out)), " "); err != nil || got != want {
		t.Errorf("%s, %v", out, err)
	}
}

func openRawFile(t *testing.T, name string) *Disk {
	t.Helper()
	f, err := OpenFile(name, false)
	if err != nil {
		t.Fatal(err)
	}
	d, err := Open([]File{f}, Options{ReadOnly: true, RawCluster: DefaultCluster})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestWhatQemuWritesIsReadHere(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	name, raw := filepath.Join(dir, "a.hds"), filepath.Join(dir, "raw")
	data := append(blocktest.Bytes(1, 3<<20+512), make([]byte, 5<<20)...)
	data = append(data, blocktest.Bytes(2, 1<<20)...)
	if err := os.WriteFile(raw, data, 0o600); err != nil {
		t.Fatal(err)
	}
	qemuImg(t, "convert", "-f", "raw", "-O", "parallels", raw, name)
	d := openOS(t, name, true)
	r := blocktest.Read(0, int64(len(data)))
	blocktest.Must(t, d, r)
	if !bytes.Equal(r.Data, data) {
		t.Error("the data differ")
	}
	blocktest.Must(t, d, blocktest.Write(6<<20, blocktest.Bytes(3, 4096)))
	if err := d.Resize(100 << 20); err != nil {
		t.Fatal(err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	qemuImg(t, "check", "-f", "parallels", name)
}

func createFile(path string) (File, error) {
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	return LockFile(f, true)
}
