package fsm

import (
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"pstorage/meta/fsm/fsmpb"
)

// drawFiles makes commands of mounts, of which many hit something.
func drawFiles(t *rapid.T) any {
	folder := rapid.SampledFrom([]uint64{Root, Root, firstNode, firstNode + 1, firstNode + 2}).Draw(t, "folder")
	other := rapid.SampledFrom([]uint64{Root, Root, firstNode, firstNode + 1, firstNode + 2}).Draw(t, "other folder")
	name := rapid.SampledFrom([]string{"a", "b", "x", "iscsi", ".removed"})
	epoch := rapid.Uint64Range(0, 3).Draw(t, "epoch")
	file := rapid.Uint64Range(firstNode, firstNode+6).Draw(t, "file")
	client := rapid.SampledFrom([][]byte{nil, alice}).Draw(t, "client")
	size := rapid.SampledFrom([]uint64{0, 1, 5000, 1 << 30}).Draw(t, "size")
	remove := &fsmpb.RemoveName{Folder: folder, Name: name.Draw(t, "name"), Directory: rapid.Bool().Draw(t, "dir"), Epoch: epoch, Client: client, Now: 7}
	switch rapid.IntRange(0, 8).Draw(t, "file command") {
	case 0, 1:
		return &fsmpb.MakeInode{Folder: folder, Name: name.Draw(t, "name"), Directory: rapid.Bool().Draw(t, "dir"), Posix: &fsmpb.Posix{Mode: 0o644, Changed: 5e9}}
	case 2:
		return &fsmpb.MakeInode{Folder: folder, Name: name.Draw(t, "name"), Link: "../x", Posix: &fsmpb.Posix{}}
	case 3:
		return &fsmpb.ChangeInode{Id: file, Now: 8, Uid: &file32, Attribute: "user.a", Value: make([]byte, size%MaxAttributes), How: uint32(epoch)}
	case 4:
		return remove
	case 5, 6:
		remove.Id = file
		return &fsmpb.Rename{Folder: folder, Name: name.Draw(t, "name"), NewFolder: other,
			NewName: name.Draw(t, "new name"), How: uint32(epoch % 3), Replaced: remove, Now: 9}
	case 7:
		return &fsmpb.WriteContent{Id: file, Revision: 1 + epoch, Epoch: epoch, Content: make([]byte, size%(MaxSmall+2)), Modified: 10}
	}
	return &fsmpb.SetLength{File: file, Epoch: epoch, Client: alice, Size: size, Capacity: 2 * size, Moved: rapid.Bool().Draw(t, "moved"), Modified: 11}
}

var file32 = uint32(1000)

// make creates something in a directory, and returns its number.
func (b *bench) make(t *testing.T, folder uint64, name string, directory bool) uint64 {
	t.Helper()
	return must[*File](t, b, &fsmpb.MakeInode{Folder: folder, Name: name, Directory: directory, Posix: &fsmpb.Posix{Mode: 0o640, Uid: 7}}).ID
}

func (b *bench) numberOf(t *testing.T, path string) (id uint64) {
	t.Helper()
	err := b.View(func(v *View) error {
		f, err := v.Lookup(path)
		if err == nil {
			id = f.ID
		}
		return err
	})
	if err != nil && !errors.Is(err, ErrNotFound) {
		t.Fatal(err)
	}
	return id
}

func filesBench(t *testing.T) *bench {
	b := newBench(t)
	b.level(t, Level)
	return b
}

func TestARenameReplacesInOneStep(t *testing.T) {
	b := filesBench(t)
	d := b.make(t, Root, "d", true)
	old, now := b.make(t, d, "conf", false), b.make(t, Root, "conf.tmp", false)
	swap := &fsmpb.Rename{Folder: Root, Name: "conf.tmp", NewFolder: d, NewName: "conf"}
	b.refused(t, swap, ErrConflict) // the leader has not looked at the old file
	swap.Replaced = &fsmpb.RemoveName{Id: old}
	must[*File](t, b, swap)
	if got := b.numberOf(t, "/d/conf"); got != now || b.numberOf(t, "/conf.tmp") != 0 {
		t.Errorf("/d/conf is %d, want %d", got, now)
	}
	b.check(t)
}

func TestRenamesThatWouldLoseSomethingAreRefused(t *testing.T) {
	b := filesBench(t)
	d := b.make(t, Root, "d", true)
	e := b.make(t, d, "e", true)
	f := b.make(t, Root, "f", false)
	for _, c := range []struct {
		from, to uint64
		name, as string
		how      uint32
		want     error
	}{
		{Root, e, "d", "below", renameReplace, ErrInvalid},
		{Root, Root, "f", "d", renameReplace, ErrIsFolder},
		{Root, Root, "d", "f", renameReplace, ErrNotFolder},
		{Root, Root, "f", "d", renameKeep, ErrExists},
		{Root, Root, "f", "g", renameExchange, ErrNotFound},
		{Root, f, "d", "g", renameReplace, ErrNotFolder},
	} {
		replaced := &fsmpb.RemoveName{Id: b.numberOf(t, "/"+c.as)}
		b.refused(t, &fsmpb.Rename{Folder: c.from, Name: c.name, NewFolder: c.to, NewName: c.as, How: c.how, Replaced: replaced}, c.want)
	}
	must[*File](t, b, &fsmpb.Rename{Folder: Root, Name: "f", NewFolder: d, NewName: "e", How: renameExchange})
	if b.numberOf(t, "/f") != e || b.numberOf(t, "/d/e") != f {
		t.Error("the two have not swapped their names")
	}
	b.check(t)
}

func TestARenamedVolumeKeepsWhatBelongsToIt(t *testing.T) {
	b := filesBench(t)
	must[*File](t, b, &fsmpb.CreateNode{Path: "/a", Directory: true, Attributes: &fsmpb.Attributes{Norm: 2, Min: 1}})
	must[*File](t, b, &fsmpb.CreateNode{Path: "/small", Directory: true})
	must[*File](t, b, &fsmpb.SetQuota{Path: "/small", Limit: 1 << 20})
	v := must[*File](t, b, &fsmpb.CreateNode{Path: "/v", Size: 1 << 30})
	must[*fsmpb.Export](t, b, &fsmpb.SetExport{Export: &fsmpb.Export{Name: "x", Path: "/v"}})
	b.refused(t, &fsmpb.Rename{Folder: Root, Name: "v", NewFolder: b.numberOf(t, "/small"), NewName: "v"}, ErrQuota)
	moved := must[*File](t, b, &fsmpb.Rename{Folder: Root, Name: "v", NewFolder: b.numberOf(t, "/a"), NewName: "w"})
	if moved.ID != v.ID || moved.Path != "/a/w" || moved.Policy.Norm != 2 {
		t.Errorf("moved: %+v", moved)
	}
	if err := b.View(func(v *View) error {
		if e := v.Exports(); len(e) != 1 || e[0].Path != "/a/w" {
			t.Errorf("exports: %v", e)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	b.check(t)
}

func TestAFileThatIsRemovedWhileItsHolderUsesItGoesWhenItIsClosed(t *testing.T) {
	b := filesBench(t)
	f := b.make(t, Root, "f", false)
	must[*Granted](t, b, &fsmpb.Grant{File: f, Holder: &fsmpb.Holder{Id: alice, Lengths: true}})
	b.refused(t, &fsmpb.RemoveName{Folder: Root, Name: "f", Epoch: 0}, ErrConflict)
	must[*File](t, b, &fsmpb.RemoveName{Folder: Root, Name: "f", Epoch: 1, Client: alice})
	must[*File](t, b, &fsmpb.SetLength{File: f, Epoch: 1, Client: alice, Size: 5, Capacity: 1 << 20, Moved: true})
	b.check(t)
	if b.numberOf(t, "/f") != 0 || b.numberOf(t, fmt.Sprint(removedFolder, "/", f)) != f {
		t.Error("it is not where removed files are")
	}
	must[*File](t, b, &fsmpb.CloseFile{File: f, Epoch: 1, Client: alice})
	if b.numberOf(t, fmt.Sprint(removedFolder, "/", f)) != 0 {
		t.Error("it is still there after it was closed")
	}
	b.check(t)
}

func TestASmallFileIsReplacedAsAWhole(t *testing.T) {
	b := filesBench(t)
	f := b.make(t, Root, "f", false)
	content := func() (c string) {
		_ = b.View(func(v *View) error { c = string(v.Content(f)); return nil })
		return c
	}
	must[*File](t, b, &fsmpb.WriteContent{Id: f, Revision: 1, Content: []byte("one")})
	b.refused(t, &fsmpb.WriteContent{Id: f, Revision: 1, Content: []byte("late")}, ErrStale)
	b.refused(t, &fsmpb.WriteContent{Id: f, Revision: 2, Content: make([]byte, MaxSmall+1)}, ErrNotSmall)
	if got := content(); got != "one" {
		t.Errorf("content %q", got)
	}
	must[*Granted](t, b, &fsmpb.Grant{File: f, Holder: &fsmpb.Holder{Id: alice}})
	b.refused(t, &fsmpb.WriteContent{Id: f, Revision: 2, Content: []byte("beside")}, ErrConflict)
	// The holder's lease is over, as the leader says, and the file is written: what the holder has
	// copied to chunks is old.
	must[*File](t, b, &fsmpb.WriteContent{Id: f, Revision: 2, Epoch: 1, Content: []byte("two")})
	b.refused(t, &fsmpb.SetLength{File: f, Epoch: 1, Client: alice, Size: 3, Moved: true}, ErrNotHolder)
	must[*Granted](t, b, &fsmpb.Grant{File: f, Epoch: 1, Holder: &fsmpb.Holder{Id: alice}})
	must[*File](t, b, &fsmpb.SetLength{File: f, Epoch: 2, Client: alice, Size: 3, Moved: true})
	b.refused(t, &fsmpb.WriteContent{Id: f, Revision: 3, Epoch: 2}, ErrStale)
	if got := content(); got != "" {
		t.Errorf("content %q of what is a volume", got)
	}
	b.check(t)
}

func TestExtendedAttributesHaveALimit(t *testing.T) {
	b := filesBench(t)
	f := b.make(t, Root, "f", false)
	change := func(how uint32, size int) *fsmpb.ChangeInode {
		return &fsmpb.ChangeInode{Id: f, Attribute: "user.a", How: how, Value: make([]byte, size)}
	}
	b.refused(t, change(attributeReplace, 1), ErrNoAttribute)
	must[*File](t, b, change(attributeCreate, MaxAttributes-6))
	b.refused(t, change(attributeCreate, 1), ErrExists)
	b.refused(t, change(attributeSet, MaxAttributes-5), ErrAttributesFull)
	must[*File](t, b, change(attributeRemove, 0))
	b.refused(t, change(attributeRemove, 0), ErrNoAttribute)
	b.check(t)
}

func TestCommandsOfMountsNeedTheLevel(t *testing.T) {
	length := uint64(1)
	for _, c := range []any{&fsmpb.MakeInode{}, &fsmpb.ChangeInode{}, &fsmpb.RemoveName{}, &fsmpb.Rename{}, &fsmpb.WriteContent{}, &fsmpb.SetLength{},
		&fsmpb.Grant{Holder: &fsmpb.Holder{Lengths: true}}, &fsmpb.TakeSnapshots{Files: []*fsmpb.TakeSnapshot{{Length: &length}}}} {
		var command fsmpb.Command
		if err := proto.Unmarshal(entry(1, c).Data, &command); err != nil {
			t.Fatal(err)
		}
		if got := LevelOf(&command); got != fileLevel {
			t.Errorf("%v: level %d", c, got)
		}
	}
}

// Every later version has to read the files of mounts in the log and in the state.
func TestTheFormatOfFilesIsPinned(t *testing.T) {
	posix := &fsmpb.Posix{Mode: 0o644, Uid: 1, Gid: 2, Accessed: 3, Modified: 4, Changed: 5, Attributes: map[string][]byte{"user.a": {6}}}
	length := uint64(3)
	var have strings.Builder
	for _, m := range []proto.Message{
		&fsmpb.MakeInode{Folder: 1, Name: "n", Directory: true, Link: "l", Posix: posix, Token: 6},
		&fsmpb.ChangeInode{Id: 1, Now: 2, Mode: &file32, Uid: &file32, Gid: &file32, Accessed: &posix.Accessed,
			Modified: &posix.Modified, Attribute: "a", Value: []byte{1}, How: attributeRemove},
		&fsmpb.Rename{Folder: 1, Name: "n", Id: 2, NewFolder: 3, NewName: "m", How: renameExchange, Now: 4,
			Replaced: &fsmpb.RemoveName{Folder: 1, Name: "n", Id: 2, Directory: true, Epoch: 3, Client: []byte{4}, Now: 5}},
		&fsmpb.WriteContent{Id: 1, Revision: 2, Epoch: 3, Content: []byte{4}, Modified: 5},
		&fsmpb.SetLength{File: 1, Epoch: 2, Client: []byte{3}, Size: 4, Capacity: 5, Modified: 6, Moved: true},
		&fsmpb.Holder{Lengths: true},
		&fsmpb.TakeSnapshot{Length: &length},
		&fsmpb.Node{Capacity: 1, Posix: posix, Link: "l", Small: 2, Token: 3, Removed: true},
	} {
		b, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&have, "%s\n%s", m.ProtoReflect().Descriptor().Name(), hex.Dump(b))
	}
	golden := "testdata/files.golden"
	if *update {
		if err := os.WriteFile(golden, []byte(have.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if have.String() != string(want) {
		t.Errorf("the format has changed:\n%s, want\n%s", have.String(), want)
	}
}

func TestASmallFileOutgrowsTheCapacityOfAFailedMove(t *testing.T) {
	b := filesBench(t)
	f := b.make(t, Root, "f", false)
	b.level(t, Level)
	must[*Granted](t, b, &fsmpb.Grant{File: f, Holder: &fsmpb.Holder{Id: alice}})
	must[*File](t, b, &fsmpb.SetLength{File: f, Epoch: 1, Client: alice, Capacity: 4096})
	if got := must[*File](t, b, &fsmpb.WriteContent{Id: f, Revision: 1, Epoch: 1, Content: make([]byte, 5000)}); got.Node.Capacity != 0 {
		t.Errorf("a file of 5000 bytes has the capacity %d", got.Node.Capacity)
	}
	b.check(t)
}
