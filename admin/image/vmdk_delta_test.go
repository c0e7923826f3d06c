package image

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// esxiDelta returns an extent of a 1 MiB disk in which only the first 4 KiB have changed.
func esxiDelta(kind string, data []byte) []byte {
	le, head := binary.LittleEndian, make([]byte, 80*sector)
	if kind == "VMFSSPARSE" {
		copy(head, "COWD")
		for at, value := range map[int]uint32{4: 1, 12: 2048, 16: 8, 20: 4, 24: 1, 4 * sector: 5, 5 * sector: 80} {
			le.PutUint32(head[at:], value)
		}
		return append(head, data...)
	}
	for at, value := range map[int]uint64{0: 0xcafebabe, 8: 2<<32 | 1, 16: 2048, 24: 8, 32: 64, 80: 1, 128: 2, 136: 1, 144: 3, 192: 72,
		sector: 0xcafecafe, 2 * sector: 1 << 60, 3 * sector: 3<<60 | 1<<48} {
		le.PutUint64(head[at:], value)
	}
	return append(head, data...)
}

func TestSnapshotsOfESXiAreReadWithTheirParentUnlessTruncated(t *testing.T) {
	if _, err := exec.LookPath(Tool); err != nil {
		t.Skip("no " + Tool + " here")
	}
	t.Chdir(t.TempDir())
	write := func(name string, data []byte) {
		if err := os.WriteFile(name, data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const text = descriptorMark + "\nCID=%d\nparentCID=%s\ncreateType=%q\n%sRW 2048 %s %q\n"
	want, vmdk := bytes.Repeat([]byte("base"), 1<<18), Format{Name: "vmdk", Tool: "vmdk"}
	write("base-flat.vmdk", want)
	write("base.vmdk", fmt.Appendf(nil, text, 1, "ffffffff", "vmfs", "", "VMFS", "base-flat.vmdk"))
	copy(want, bytes.Repeat([]byte("new."), 1024))
	for kind, createType := range map[string]string{"VMFSSPARSE": "vmfsSparse", "SESPARSE": "seSparse"} {
		delta := esxiDelta(kind, want[:4096])
		write("top.vmdk", fmt.Appendf(nil, text, 2, "1", createType, "parentFileNameHint=\"base.vmdk\"\n", kind, "delta.vmdk"))
		write("delta.vmdk", delta)
		if _, names, err := Inspect(t.Context(), "top.vmdk", vmdk); err != nil || filepath.Base(names[0]) != "base.vmdk" {
			t.Fatalf("%s: %q, %v", kind, names, err)
		}
		tool(t, "convert", "-f", "vmdk", "top.vmdk", "raw")
		if got, err := os.ReadFile("raw"); !bytes.Equal(got, want) {
			t.Errorf("%s: the disk differs (%v)", kind, err)
		}
		if _, _, err := Inspect(t.Context(), "delta.vmdk", vmdk); err == nil {
			t.Errorf("%s: the extent alone is accepted", kind)
		}
		write("delta.vmdk", delta[:len(delta)-1])
		if _, _, err := Inspect(t.Context(), "top.vmdk", vmdk); !errors.Is(err, ErrCut) {
			t.Errorf("%s, truncated: %v", kind, err)
		}
	}
}

// qemu-img does not require the comment with which a descriptor usually begins.
func TestADescriptorWithoutItsCommentIsCheckedToo(t *testing.T) {
	file := filepath.Join(t.TempDir(), "x.vmdk")
	if err := os.WriteFile(file, []byte("CID=1\nRW 8 FLAT \"../other\" 0\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := (descriptors{}).load(file, 0); !errors.Is(err, ErrElsewhere) {
		t.Error(err)
	}
}

func FuzzDelta(f *testing.F) {
	f.Add(esxiDelta("VMFSSPARSE", nil))
	f.Add(esxiDelta("SESPARSE", nil))
	f.Fuzz(func(t *testing.T, data []byte) {
		c := imageFile{bytes.NewReader(data), uint64(len(data))}
		for _, err := range []error{checkCOWD(c), checkSESparse(c)} {
			if err != nil && !errors.Is(err, ErrCut) && !errors.Is(err, ErrDamaged) {
				t.Error(err)
			}
		}
	})
}
