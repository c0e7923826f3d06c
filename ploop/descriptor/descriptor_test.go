package descriptor

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write the golden file anew")

func id(n int) GUID { return GUID(fmt.Sprintf("{%08x-0000-0000-0000-000000000000}", n)) }

func example() *Descriptor {
	return &Descriptor{Size: 1 << 30, Cluster: 1 << 20, Preallocated: true, States: []State{
		{ID: id(1), Parent: None, File: "root.hds", Temporary: Temporary},
		{ID: id(2), Parent: id(1), File: "root.hds." + string(id(9))},
		{ID: Top, Parent: id(1), File: "sub/ä & b"},
	}}
}

// summary returns what a descriptor means.
func summary(d *Descriptor) string {
	if d == nil {
		return ""
	}
	text := fmt.Sprint(d.Size, d.Cluster, d.Raw, d.Preallocated)
	for _, s := range d.States {
		text += fmt.Sprintln(s, d.Name(s.ID), s.Parent, s.Temporary)
	}
	return text
}

func TestADescriptorIsWrittenAsBefore(t *testing.T) {
	const name = "testdata/DiskDescriptor.xml"
	got := example().Marshal()
	if *update {
		if err := os.WriteFile(name, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(name)
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("%v\n%s\nwant\n%s", err, got, want)
	}
	back, err := Parse(got, "")
	if err != nil || summary(back) != summary(example()) {
		t.Errorf("%v\n%v\n%v", err, back, example())
	}
}

// others is how Parallels writes a descriptor: other names, upper case, no TopGUID, absolute paths.
const others = `<?xml version='1.0' encoding='UTF-8'?>
<Parallels_disk_image Version="1.0">
    <Disk_Parameters><Disk_size>2048</Disk_size><Cylinders>4</Cylinders><Heads>16</Heads><Sectors>32</Sectors><Padding>0</Padding>
        <Name>disk</Name></Disk_Parameters>
    <StorageData><Storage><Start>0</Start><End>2048</End><Blocksize>2048</Blocksize>
        <Image><GUID>{AAAABBBB-0000-0000-0000-00000000000C}</GUID><Type>Compressed</Type><File>/vm/disk.hdd/a.hds</File></Image>
        <Image><GUID>{5FBAABE3-6958-40FF-92A7-860E329AAB41}</GUID><Type>Compressed</Type><File>b.hds</File></Image></Storage></StorageData>
    <Snapshots>
        <Shot><GUID>{5fbaabe3-6958-40ff-92a7-860e329aab41}</GUID><ParentGUID>{aaaabbbb-0000-0000-0000-00000000000c}</ParentGUID></Shot>
        <Shot><GUID>{aaaabbbb-0000-0000-0000-00000000000c}</GUID><ParentGUID>{00000000-0000-0000-0000-000000000000}</ParentGUID></Shot>
    </Snapshots>
</Parallels_disk_image>`

func TestDescriptorsOfOthersAreRead(t *testing.T) {
	d, err := Parse([]byte(others), "/vm/disk.hdd")
	if err != nil {
		t.Fatal(err)
	}
	chain, err := d.Chain(Top)
	if err != nil || len(chain) != 2 || chain[0].File != "a.hds" || chain[1].File != "b.hds" || d.Size != 1<<20 {
		t.Errorf("%+v, %v", d, err)
	}
	old := strings.NewReplacer("5fbaabe3", "12345678", "5FBAABE3", "12345678", "<Snapshots>",
		"<Snapshots><TopGUID>{12345678-6958-40ff-92a7-860e329aab41}</TopGUID>")
	if d, err := Parse([]byte(old.Replace(others)), "/vm/disk.hdd"); err != nil || d.Find(Top) == nil {
		t.Errorf("with another top: %+v, %v", d, err)
	}
}

func TestHostileDescriptorsAreRefused(t *testing.T) {
	for name, change := range map[string]func(d *Descriptor){
		"Circle":       func(d *Descriptor) { d.States[0].Parent = id(2) },
		"NoParent":     func(d *Descriptor) { d.States[0].Parent = id(7) },
		"NoTop":        func(d *Descriptor) { d.States[2].ID = id(3) },
		"SameFile":     func(d *Descriptor) { d.States[2].File = "root.hds" },
		"SameID":       func(d *Descriptor) { d.States[1].ID = id(1) },
		"Above":        func(d *Descriptor) { d.States[2].File = "../../etc/shadow" },
		"Absolute":     func(d *Descriptor) { d.States[2].File = "/etc/shadow" },
		"Itself":       func(d *Descriptor) { d.States[2].File = Name },
		"NoFile":       func(d *Descriptor) { d.States[2].File = "" },
		"NoCluster":    func(d *Descriptor) { d.Cluster = 0 },
		"Negative":     func(d *Descriptor) { d.Size = -512 },
		"TemporaryTop": func(d *Descriptor) { d.States[2].Temporary = Temporary },
		"AboveTheTop":  func(d *Descriptor) { d.States[1].Parent = Top },
		"TooMany": func(d *Descriptor) {
			for n := range MaxStates {
				d.States = append(d.States, State{ID: id(n + 10), Parent: None, File: fmt.Sprint(n)})
			}
		},
		"TooDeep": func(d *Descriptor) {
			for n := range maxDepth {
				d.States = append(d.States, State{ID: id(n + 10), Parent: id(n + 9), File: fmt.Sprint(n)})
			}
			d.States[3].Parent = id(1)
		},
	} {
		d := example()
		change(d)
		if _, err := Parse(d.Marshal(), "/vm"); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzDescriptor(f *testing.F) {
	space := regexp.MustCompile(`>\s+<`) // short inputs are fuzzed faster
	f.Add(space.ReplaceAll([]byte(others), []byte("><")))
	d := example()
	d.States = d.States[2:]
	d.States[0].Parent = None
	f.Add(space.ReplaceAll(d.Marshal(), []byte("><")))
	f.Fuzz(func(t *testing.T, b []byte) {
		d, err := Parse(b, "/vm/disk.hdd")
		if err != nil || d.Split() {
			return
		}
		again, err := Parse(d.Marshal(), "")
		if err != nil || summary(again) != summary(d) {
			t.Errorf("%v\n%v\nwritten and read:\n%v", err, d, again)
		}
	})
}
