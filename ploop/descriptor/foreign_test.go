package descriptor

import (
	"errors"
	"strings"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
)

// edited returns the descriptor others after replacements.
func edited(oldnew ...string) []byte { return []byte(strings.NewReplacer(oldnew...).Replace(others)) }

func parse(t *testing.T, b []byte) *Descriptor {
	t.Helper()
	d, err := Parse(b, "/vm/disk.hdd")
	if err != nil {
		t.Fatalf("%v\n%s", err, b)
	}
	return d
}

func TestDisksThatWouldBeMisreadAreRefused(t *testing.T) {
	for want, b := range map[string][]byte{
		"encrypted disks":        edited("<Name>", "<Encryption><Engine>"+string(id(1))+"</Engine><Data>S0VZ</Data></Encryption><Name>"),
		"decrypt the disk":       edited("<Name>", "<Encryption><KeyId>k</KeyId></Encryption><Name>"),
		"Padding":                edited("<Padding>0", "<Padding>1"),
		"version":                edited(`Version="1.0"`, `Version="2.0"`),
		"unknown type":           edited("Compressed", "Sparse"),
		"only the base image":    edited("Compressed</Type><File>b", "Plain</Type><File>b"),
		"ends at sector 1024":    edited("<End>2048", "<End>1024"),
		"must start at sector 0": edited("<Start>0", "<Start>8"),
		"encoding":               edited("UTF-8", "klingon"),
		"nested":                 edited("<Name>", strings.Repeat("<a>", maxNesting)),
		"unexpected end of file": edited("</Parallels_disk_image>", ""),
		"larger than":            edited("<Name>", "<Name>"+strings.Repeat("x", MaxLength)),
	} {
		if _, err := Parse(b, "/vm/disk.hdd"); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want: %s", err, want)
		}
	}
}

func TestARewriteKeepsWhatIsUnknown(t *testing.T) {
	kept := []string{
		`<Engine>` + string(None) + `</Engine>`, `<!-- note -->`, `<v:Extra xmlns:v="urn:v" a="1 &amp; 2">x &lt; <b>y</b></v:Extra>`,
		`<Tag>image</Tag>`, `<Tag>shot</Tag>`, `<Parallels_disk_image Version="1.0">`, `<Name>disk</Name>`, `<Heads>8</Heads>`,
	}
	d := parse(t, edited("<Name>", "<Encryption>"+kept[0]+"</Encryption>"+kept[1]+"<Name>", "<Snapshots>", kept[2]+"<Snapshots>",
		"b.hds</File>", "b.hds</File>"+kept[3], "c}</ParentGUID>", "c}</ParentGUID>"+kept[4], "<Cylinders>4", "<Cylinders>8", "<Heads>16", "<Heads>8"))
	if err := d.Rename(Top, id(1)); err != nil {
		t.Fatal(err)
	}
	d.States = append(d.States, State{ID: Top, Parent: id(1), File: "c.hds"})
	text := string(d.Marshal())
	for _, want := range kept {
		if strings.Count(text, want) != 1 {
			t.Errorf("%s is not there once:\n%s", want, text)
		}
	}
	if strings.Index(text, kept[3]) > strings.Index(text, "c.hds") {
		t.Errorf("an element has moved to the new image:\n%s", text)
	}
	if got := parse(t, []byte(text)); summary(got) != summary(d) {
		t.Errorf("%s\nwant %s", summary(got), summary(d))
	}
}

func TestTheGeometryMultipliesToTheSize(t *testing.T) {
	for _, total := range []int64{1, 63, 8704, 8200, 1 << 37} {
		if c, h, s := geometry(total); c*h*s != total {
			t.Errorf("%d sectors: %d/%d/%d", total, c, h, s)
		}
	}
}

func TestThePredefinedGUIDCanBeASnapshots(t *testing.T) {
	const top = "{aaaabbbb-0000-0000-0000-00000000000c}"
	d := parse(t, edited("<Snapshots>", "<Snapshots><TopGUID>"+top+"</TopGUID>",
		"<ParentGUID>"+top, "<ParentGUID>"+string(None), "<ParentGUID>"+string(None), "<ParentGUID>"+string(Top)))
	for _, d := range []*Descriptor{d, parse(t, d.Marshal())} {
		if d.Find(Top).File != "a.hds" || d.Resolve(top) != Top || d.Name(Top) != top || d.Find(d.Resolve(Top)).File != "b.hds" {
			t.Errorf("%s", d.Marshal())
		}
	}
}

func TestOtherEncodingsAreRead(t *testing.T) {
	for _, test := range []struct {
		declared string
		encoding encoding.Encoding
	}{
		{"ISO-8859-1", charmap.ISO8859_1}, {"windows-1252", charmap.Windows1252}, {"utf-8", unicode.UTF8BOM},
		{"UTF-16", unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)}, {"UTF-16", unicode.UTF16(unicode.BigEndian, unicode.UseBOM)},
		{"UTF-16BE", unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)},
	} {
		b, err := test.encoding.NewEncoder().Bytes(edited("UTF-8", test.declared, "b.hds", "bü.hds", "\n", "\r\n"))
		if err != nil {
			t.Fatal(err)
		}
		if file := parse(t, parse(t, b).Marshal()).Find(Top).File; file != "bü.hds" {
			t.Errorf("%s: %q", test.declared, file)
		}
	}
}
