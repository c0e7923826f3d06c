package admin_test

import (
	"bufio"
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"pstorage/admin"
)

// The short tier runs this without qemu-img in its PATH.
func TestRawImagesNeedNoToolAndStaySparse(t *testing.T) {
	_, c := withVolume(t, 1)
	dir := t.TempDir()
	for name, size := range map[string]int64{"ends-in-data": 5<<20 + 700, "ends-in-hole": 8<<20 + 1} {
		in, out := filepath.Join(dir, name+".raw"), filepath.Join(dir, name+".img")
		f, err := os.Create(in)
		check(err)
		want := make([]byte, (size+511)/512*512)
		for _, at := range []int64{1<<20 - 100, 5 << 20} {
			copy(want[at:], sampleDisk[512:][:700])
			_, err = f.WriteAt(want[at:][:700], at)
			check(err)
		}
		check(f.Truncate(size))
		check(f.Close())
		check(os.WriteFile(out+".partial", sampleDisk, 0o600)) // of a killed conversion
		check(c.Convert(t.Context(), in, "volume:"+name, admin.ConvertOptions{Attributes: smallVolume.Attributes}))
		check(c.Convert(t.Context(), "volume:"+name, out, admin.ConvertOptions{}))
		if got, err := os.ReadFile(out); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: the copy differs (%v)", name, err)
		}
		var stat syscall.Stat_t
		if check(syscall.Stat(out, &stat)); stat.Blocks*512 >= size {
			t.Errorf("%s: the copy takes %d sectors", name, stat.Blocks)
		}
	}
}

func TestARawImageThatQEMUWritesIsRefused(t *testing.T) {
	disk := filepath.Join(withImageTools(t, ":"), "disk")
	_, c := withVolume(t, 1)
	writer := exec.CommandContext(t.Context(), "qemu-io", "-f", "raw", disk)
	commands, err := writer.StdinPipe()
	check(err)
	output, err := writer.StdoutPipe()
	check(err)
	check(writer.Start())
	defer writer.Wait()
	defer commands.Close()
	_, err = bufio.NewReader(output).ReadString('>') // the prompt follows the open
	check(err)
	if err := c.Convert(t.Context(), disk, "volume:busy", admin.ConvertOptions{}); admin.CodeOf(err) != admin.Refused {
		t.Errorf("got %v, want a refusal", err)
	}
	wantNoVolume(t, c, "busy")
}
