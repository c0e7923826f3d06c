package ova

import (
	"archive/tar"
	"bytes"
	"crypto/sha1"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/admin/image"
)

const (
	rawDisk    = "8 bytes."
	descriptor = `<?xml version="1.0" encoding="ISO-8859-1"?><Envelope><References><File id="f" href="a.img" size="8"/></References>` +
		`<DiskSection><Disk diskId="d" fileRef="f" capacity="8"/></DiskSection></Envelope>`
)

var sums = fmt.Sprintf("SHA1(a.img)= %x\n", sha1.Sum([]byte(rawDisk)))

// pack returns an archive of pairs of names and contents.
func pack(t testing.TB, files ...string) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for ; len(files) > 0; files = files[2:] {
		if err := w.WriteHeader(&tar.Header{Name: files[0], Size: int64(len(files[1]))}); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, files[1]); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// describe returns the contents of the disks of an archive, and whether they were verified.
func describe(t *testing.T, archive []byte) (text string, err error) {
	f, err := os.Create(filepath.Join(t.TempDir(), "a.ova"))
	if err == nil {
		defer f.Close()
		_, err = f.Write(archive)
	}
	if err != nil {
		t.Fatal(err)
	}
	a, err := Open(t.Context(), image.Part{File: f, Size: int64(len(archive))})
	if err != nil {
		return "", err
	}
	defer a.Close()
	for _, d := range a.Disks {
		if d.Capacity < 0 {
			t.Fatalf("%+v", d)
		} else if d.Err != nil {
			return text, d.Err
		} else if d.File == "" {
			text += fmt.Sprint(" blank ", d.Capacity)
			continue
		}
		i, err := a.Image(t.Context(), d)
		if err != nil {
			return "", err
		}
		data, err := io.ReadAll(i.Reader())
		if err != nil || int64(len(data)) != i.Size {
			t.Fatalf("%d of %d bytes, %v", len(data), i.Size, err)
		}
		text += fmt.Sprint(string(data), i.Verified)
	}
	return text, nil
}

func TestArchivesAsPeoplePackThem(t *testing.T) {
	utf16 := func(text string) string { return "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00" }
	changed := func(old, with string) []string {
		return []string{"a.ovf", strings.ReplaceAll(descriptor, old, with), "a.img", rawDisk}
	}
	sized := func(sections string) []string {
		return changed("</DiskSection>", `<Disk diskId="e" capacity="${size}" capacityAllocationUnits="byte * 2^10"/></DiskSection>`+sections)
	}
	system := func(properties string) string {
		return "<VirtualSystem><ProductSection>" + properties + "</ProductSection></VirtualSystem>"
	}
	for _, c := range []struct {
		files []string
		want  string
	}{
		{[]string{"a.ovf", descriptor, "a.img", rawDisk}, rawDisk + "false"},
		{[]string{"./vm/a.img", rawDisk, "./vm/._a.ovf", "", "./vm/a.mf", sums, "./vm/a.OVF", descriptor}, rawDisk + "true"},
		{[]string{"a.ovf", utf16(descriptor), "a.mf", utf16(sums + "\r\n"), "a.img", rawDisk}, rawDisk + "true"},
		{sized(system(`<Property key="size" value="2"/>`)), "blank 2048"},
		{sized(`<DeploymentOptionSection><Configuration id="a"/><Configuration id="b" default="true"/></DeploymentOptionSection>` +
			system(`<Property key="size" value="2"><Value value="3" configuration="a"/><Value value="4" configuration="c b"/></Property>`)), "blank 4096"},
		{sized(`<VirtualSystemCollection><ProductSection class="x"><Property key="all" value="1"/></ProductSection>` +
			system(`<Property key="size" value="${x.all}"/>`) + `</VirtualSystemCollection>`), "blank 1024"},
		{sized(system(`<Property key="size" value="${size}"/>`)), rawDisk + "falseinvalid OVA file: disk \"e\" has neither"},
		{sized(strings.Repeat("<a>", maxDepth) + strings.Repeat("</a>", maxDepth)), "or 100 levels"},
		{sized(strings.Repeat("<a/>", maxElements)), "more than 200000 elements"},
		{[]string{"a.ovf", descriptor, "a.mf", "SHA1(b.img)=00\r" + sums + "\r", "a.img", rawDisk}, rawDisk + "true"},
		{changed("DiskSection", "Section"), rawDisk + "false"},
		{[]string{"a.ovf", descriptor, "a.mf", sums, "a.img", "8 bytes!"}, "does not match the manifest"},
		{[]string{"a.ovf", descriptor, "a.mf", "SHA1(a.ovf)=00", "a.img", rawDisk}, `manifest for "a.ovf"`},
		{[]string{"a.ovf", descriptor, "a.mf", "MD5(a.img)=00", "a.img", rawDisk}, "line 1 of the manifest"},
		{[]string{"a.ovf", descriptor, "a.img", rawDisk, "a.img", rawDisk}, "twice"},
		{[]string{"a.ovf", descriptor, "a.img", "short"}, "truncated"},
		{[]string{"a.img", rawDisk}, "no .ovf descriptor"},
		{changed("a.img", "../a.img"), "missing from the archive"},
		{changed(`capacity="8"`, `capacity="9"`), "not an image"},
		{changed("capacity", "parentRef"), "delta of another disk"},
		{changed(`size="8"`, `compression="gzip"`), "not compressed with gzip"},
	} {
		if got, err := describe(t, pack(t, c.files...)); !strings.Contains(got+fmt.Sprint(err), c.want) {
			t.Errorf("%.500q: %s, %v; want %s", c.files, got, err, c.want)
		}
	}
}

// A disk lies within its archive, and nothing causes a crash.
func FuzzArchive(f *testing.F) {
	f.Add(pack(f, "a.ovf", descriptor, "a.mf", sums, "a.img", rawDisk))
	f.Fuzz(func(t *testing.T, data []byte) { _, _ = describe(t, data) })
}

func FuzzTexts(f *testing.F) {
	f.Add(descriptor, sums)
	f.Add(strings.Replace(descriptor, `fileRef="f"`, `capacityAllocationUnits="byte * 10^99"`, 1), "")
	f.Fuzz(func(t *testing.T, ovf, mf string) {
		_, _ = describe(t, pack(t, "a.ovf", ovf, "a.mf", mf, "a.img", rawDisk))
	})
}
