package image

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
)

// vmdkLab is a working directory with the raw disk "raw".
type vmdkLab struct{ *testing.T }

func newVMDKLab(t *testing.T) vmdkLab {
	if _, err := exec.LookPath(Tool); err != nil {
		t.Skip("no " + Tool + " here")
	}
	t.Chdir(t.TempDir())
	l := vmdkLab{t}
	l.write("raw", bytes.Repeat([]byte("pstorage"), 1<<17))
	return l
}

func (l vmdkLab) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

func (l vmdkLab) write(name string, data []byte) { l.must(os.WriteFile(name, data, 0o600)) }

// edit replaces text in a descriptor. An embedded one must keep its length.
func (l vmdkLab) edit(name, old, with string) {
	data, err := os.ReadFile(name)
	l.must(err)
	l.write(name, bytes.Replace(data, []byte(old), []byte(with), 1))
}

// compare inspects an image, and compares it with "raw" as the tool would read it.
func (l vmdkLab) compare(name string) error {
	vmdk, err := Named("vmdk")
	l.must(err)
	dir, err := os.Getwd()
	l.must(err)
	if _, _, err := Inspect(l.Context(), name, vmdk); err != nil {
		return err
	}
	_, staged, err := stage(dir+"/"+name, vmdk)
	l.must(err)
	defer staged.remove()
	tool(l.T, "compare", "-q", "-f", "raw", "-F", "vmdk", "raw", staged.file)
	return nil
}

func TestDescriptorsAreReadInTheirEncoding(t *testing.T) {
	l := newVMDKLab(t)
	for label, name := range map[string]string{"windows-1252": "Büro", "Shift_JIS": "表計算", "GBK": "服务器", "windows-949-2000": "서버", "UTF-8": "диск"} {
		encoding, err := htmlindex.Get(strings.TrimSuffix(label, "-2000"))
		l.must(err)
		text, err := encoding.NewEncoder().String(descriptorMark + "\r\nversion=1\r\nencoding=\"" + label + "\"\r\nCID=1\r\nparentCID=ffffffff\r\n" +
			"createType=\"monolithicFlat\"\r\nRW 2048 FLAT \"" + name + "-flat.vmdk\" 0\r\n")
		l.must(err)
		l.write(name+".vmdk", []byte(text))
		l.must(os.Link("raw", name+"-flat.vmdk"))
		if err := l.compare(name + ".vmdk"); err != nil {
			t.Errorf("%s: %v", label, err)
		}
	}
	l.edit("Büro.vmdk", "windows-1252", "unheard-of")
	if err := l.compare("Büro.vmdk"); err == nil || !strings.Contains(err.Error(), "convert it to UTF-8") {
		t.Errorf("unknown encoding: %v", err)
	}
}

func TestDescriptorsAreReadAsEditorsSaveThem(t *testing.T) {
	l := newVMDKLab(t)
	const text = descriptorMark + "\nversion=1\nCID=1\nparentCID=ffffffff\ncreateType=\"monolithicFlat\"\nRW 2048 FLAT \"raw\" 0\n"
	wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	l.must(err)
	for name, saved := range map[string]string{"cr": strings.ReplaceAll(text, "\n", "\r"), "bom": "\ufeff" + text, "utf16": wide} {
		l.write(name+".vmdk", []byte(saved))
		if err := l.compare(name + ".vmdk"); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestAModifiedParentIsRefusedBeforeTheConversion(t *testing.T) {
	l := newVMDKLab(t)
	tool(t, "create", "-q", "-f", "vmdk", "parent.vmdk", "1M")
	tool(t, "create", "-q", "-f", "vmdk", "-b", "parent.vmdk", "-F", "vmdk", "clone.vmdk")
	tool(t, "convert", "-f", "raw", "-O", "vmdk", "raw", "parent.vmdk")
	if err := l.compare("clone.vmdk"); err == nil || !strings.Contains(err.Error(), "different or modified") {
		t.Error(err)
	}
}

func TestALinkedCloneFindsItsParentNextToIt(t *testing.T) {
	for subformat, path := range map[string]string{"monolithicSparse": `C:\VMs\b`, "twoGbMaxExtentSparse": "/vmfs/1/b"} {
		t.Run(subformat, func(t *testing.T) {
			l, parent := newVMDKLab(t), strings.Repeat("p", len(path))
			tool(t, "convert", "-f", "raw", "-O", "vmdk", "raw", parent)
			tool(t, "create", "-q", "-f", "vmdk", "-o", "subformat="+subformat, "-b", parent, "-F", "vmdk", "clone.vmdk")
			l.edit("clone.vmdk", parent, path)
			if err := l.compare("clone.vmdk"); !errors.Is(err, ErrElsewhere) {
				t.Errorf("without the parent: %v", err)
			}
			tool(t, "create", "-q", "-f", "vmdk", "b", "1M")
			if err := l.compare("clone.vmdk"); err == nil || !strings.Contains(err.Error(), "different or modified") {
				t.Errorf("beside another disk of that name: %v", err)
			}
			l.must(os.Rename(parent, "b"))
			l.must(l.compare("clone.vmdk"))
			l.must(os.Rename("b", "B"))
			l.must(l.compare("clone.vmdk"))
		})
	}
}
