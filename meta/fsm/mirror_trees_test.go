package fsm

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/mirrorpb"
	"pstorage/meta/scrubpb"
)

func memberEntry(path string, id byte, from uint32) *mirrorpb.Entry {
	return &mirrorpb.Entry{Path: path, Size: 1000, Uuid: snapID(id), Serial: snapID(id + 1), From: from}
}

// treeOffer is an offer by west of the directory /d, with a small file and some members.
func treeOffer(base, point byte, content string, members ...*mirrorpb.Entry) *fsmpb.Command {
	t := &mirrorpb.Tree{Followed: []string{"/d/"}, Entries: append([]*mirrorpb.Entry{
		{Path: "/d", Kind: mirrorpb.Entry_DIRECTORY, Posix: &mirrorpb.Posix{Mode: 0o750, Uid: 7}},
		{Path: "/d/small", Kind: mirrorpb.Entry_SMALL_FILE, IsFile: true, Content: []byte(content), Uuid: snapID(0x70), Serial: snapID(0x71)},
	}, members...)}
	return offering(1, base, point, func(_ *mirrorpb.Change, o *mirrorpb.Offer) { o.Paths, o.Sizes, o.Tree = nil, nil, t })
}

// receiveTree accepts an offer and all of its data.
func (b *bench) receiveTree(t *testing.T, offer *fsmpb.Command) {
	m := must[*mirrorpb.Mirror](t, b, offer)
	var files []*File
	if err := b.View(func(v *View) (err error) { files, err = v.MirrorVolumes(m); return err }); err != nil {
		t.Fatal(err)
	}
	for i, f := range files[:len(m.Incoming.Point.Sizes)] {
		grant := &fsmpb.Grant{File: f.ID, Epoch: f.Node.Epoch, Holder: &fsmpb.Holder{Id: alice}, Incoming: m.Incoming.Point.Id}
		epoch := must[*Granted](t, b, grant).File.Node.Epoch
		mustDo(t, b, &fsmpb.Reconciled{File: f.ID, Epoch: epoch, Client: alice})
		c := &mirrorpb.Change_Checkpoint{Point: m.Incoming.Point.Id, Volume: uint32(i), Epoch: epoch, Client: alice,
			Progress: &mirrorpb.Incoming_Progress{Done: true}}
		mustDo(t, b, mirrorCommand(&mirrorpb.Change{Pairing: westPairing, Step: &mirrorpb.Change_Checkpoint_{Checkpoint: c}}))
		mustDo(t, b, &fsmpb.CloseFile{File: f.ID, Epoch: epoch, Client: alice, Clean: true})
	}
	b.check(t)
}

// treeBench has received /d/a and /d/b as point 1.
func treeBench(t *testing.T) *bench {
	b := pairedBench(t)
	b.receiveTree(t, treeOffer(0, 1, "one", memberEntry("/d/a", 0x10, 0), memberEntry("/d/b", 0x20, 0)))
	mustDo(t, b, committing(1))
	b.check(t)
	return b
}

// mirroredListing has the name and the first byte of the UUID of each file, and its content.
func (b *bench) mirroredListing() (text string) {
	_ = b.View(func(v *View) error {
		v.WalkTree("/west/d", func(e TreeEntry) bool {
			if !e.Root {
				text += fmt.Sprintf("%s=%x%s ", e.Node.Name, v.UUIDOf(e)[:1], v.Content(e.ID))
			}
			return true
		})
		return nil
	})
	return text
}

func TestATreeAppliesWithItsCommitOrNotAtAll(t *testing.T) {
	promote := []any{promoting(0), mirrorCommand(&mirrorpb.Change{Step: &mirrorpb.Change_Discard{Discard: &mirrorpb.Change_Empty{}}})}
	for want, steps := range map[string][]any{"a=20 b=30 small=70two ": {committing(2), promoting(0)}, "a=10 b=20 small=70one ": promote} {
		b := treeBench(t)
		b.receiveTree(t, treeOffer(1, 2, "two", memberEntry("/d/a", 0x20, 2), memberEntry("/d/b", 0x30, 0)))
		for _, c := range steps {
			mustDo(t, b, c)
		}
		if f := b.lookup(t, "/west/d/a"); b.mirroredListing() != want || f.Node.Size != 1000 {
			t.Errorf("got %q with %d bytes, want %q", b.mirroredListing(), f.Node.Size, want)
		}
		mustDo(t, b, &fsmpb.RemoveNode{Path: "/west/d/a", Force: true})
		b.check(t)
	}
}

func TestARefusedCommitChangesNothing(t *testing.T) {
	b := treeBench(t)
	mustDo(t, b, &fsmpb.CreateNode{Path: "/restored", Size: 512, Creation: &fsmpb.Creation{Uuid: snapID(0x30)}})
	b.receiveTree(t, treeOffer(1, 2, "two", memberEntry("/d/a", 0x20, 2), memberEntry("/d/b", 0x30, 0)))
	b.refused(t, committing(2), ErrMirrored)
	b.check(t)
	mustDo(t, b, &fsmpb.RemoveNode{Path: "/restored"})
	mustDo(t, b, committing(2))
	b.check(t)
}

func TestAMemberWithLostBlocksIsReceivedInFull(t *testing.T) {
	b := treeBench(t)
	offer := func(point byte, unchanged bool) *fsmpb.Command {
		members := []*mirrorpb.Entry{memberEntry("/d/a", 0x10, 1), memberEntry("/d/b", 0x20, 2)}
		members[0].Unchanged, members[1].Unchanged = unchanged, unchanged
		return treeOffer(point-1, point, "one", members...)
	}
	mustDo(t, b, offer(2, false))
	server := must[*fsmpb.Server](t, b, &fsmpb.CreateServer{Host: "h"})
	f := must[*Granted](t, b, b.granting(t, "/west/d/a", snapID(2))).File
	mustDo(t, b, &fsmpb.Reconciled{File: f.ID, Epoch: f.Node.Epoch, Client: alice})
	mustDo(t, b, &fsmpb.Allocate{File: f.ID, Epoch: f.Node.Epoch, Client: alice, Chunks: []*fsmpb.NewChunk{{Servers: []uint32{server.Id}}}})
	mustDo(t, b, &fsmpb.CloseFile{File: f.ID, Epoch: f.Node.Epoch, Client: alice, Clean: true})
	b.receiveTree(t, offer(2, false))
	mustDo(t, b, committing(2))
	mustDo(t, b, givesUp(f, 0))
	mustDo(t, b, &scrubpb.LossChange{Acknowledge: []uint64{f.ID}})

	m := must[*mirrorpb.Mirror](t, b, offer(3, true))
	b.inspect(t, func(v *View) {
		if p := v.AllMirrorProgress(m); !p[0].Full || p[0].Done || p[1].Full || !p[1].Done {
			t.Errorf("only the first member has lost blocks, but the transfer begins with %v", p)
		}
	})
}

func TestAMountCannotChangeAFollowedSecondary(t *testing.T) {
	b := treeBench(t)
	d, small := b.lookup(t, "/west/d"), b.lookup(t, "/west/d/small")
	mustDo(t, b, &fsmpb.CreateNode{Path: "/own", Size: 512})
	for _, c := range []*fsmpb.Command{
		{Command: &fsmpb.Command_Create{Create: &fsmpb.CreateNode{Path: "/west/d/new", Size: 512}}},
		{Command: &fsmpb.Command_Remove{Remove: &fsmpb.RemoveNode{Path: small.Path}}},
		{Command: &fsmpb.Command_MakeInode{MakeInode: &fsmpb.MakeInode{Folder: d.ID, Name: "new"}}},
		{Command: &fsmpb.Command_ChangeInode{ChangeInode: &fsmpb.ChangeInode{Id: d.ID, Mode: new(uint32(0o777))}}},
		{Command: &fsmpb.Command_WriteContent{WriteContent: &fsmpb.WriteContent{Id: small.ID, Revision: small.Node.Small}}},
		{Command: &fsmpb.Command_RemoveName{RemoveName: &fsmpb.RemoveName{Folder: d.ID, Name: "small"}}},
		{Command: &fsmpb.Command_Rename{Rename: &fsmpb.Rename{Folder: d.ID, Name: "small", NewFolder: Root, NewName: "out"}}},
		{Command: &fsmpb.Command_Rename{Rename: &fsmpb.Rename{Folder: Root, Name: "own", NewFolder: d.ID, NewName: "in"}}},
	} {
		b.refused(t, c, ErrMirrored)
	}
}

func TestATreeReachesOnlyItsOwnEntries(t *testing.T) {
	b := treeBench(t)
	mustDo(t, b, &fsmpb.CreateNode{Path: "/west/own", Size: 512})
	for _, e := range []*mirrorpb.Entry{memberEntry("/elsewhere", 0x30, 0), memberEntry("/d/../../out", 0x30, 0), memberEntry("/d/small", 0x30, 0),
		memberEntry("/d/c", 0x30, 3), memberEntry("/d/c", 0, 0)} {
		b.refused(t, treeOffer(1, 2, "", e), ErrInvalid)
	}
	offer := treeOffer(1, 2, "")
	offer.GetChangeMirror().GetBegin().Tree.Followed = []string{"/d/", "/own"}
	b.receiveTree(t, offer)
	b.refused(t, committing(2), ErrExists) // a failover would send the volume to the peer
}

func TestAnIncompleteTreeIsReplacedOrDeletedAsAWhole(t *testing.T) {
	b := pairedBench(t)
	mustDo(t, b, treeOffer(0, 1, "one", memberEntry("/d/a", 0x10, 0)))
	mustDo(t, b, treeOffer(0, 2, "two", memberEntry("/d/b", 0x10, 0)))
	if got := b.mirroredListing(); got != "b=10 small=70two " {
		t.Errorf("after the second offer: %s", got)
	}
	mustDo(t, b, removingMirror())
	if b.check(t); b.mirroredListing() != "" || len(b.dump()["mirrors"]) != 2 {
		t.Errorf("%s remains, with the records %q", b.mirroredListing(), b.dump()["mirrors"])
	}
}

func TestAPointHasTheNameOfTheBackupSchedule(t *testing.T) {
	b := treeBench(t)
	_ = b.View(func(v *View) error {
		builder := v.NewTreeBuilder(v.Mirror(testMirror))
		builder.schedules = []*fsmpb.BackupSchedule{{Name: "labeled", Paths: []string{"/"}, Labels: []string{"x"}}, {Name: "nightly", Paths: []string{"/west/d"}}}
		in, out := builder.labelsOf("/west/d/a", &fsmpb.Node{}), builder.labelsOf("/west/dd", &fsmpb.Node{})
		if in["pstorage.io/backup-schedule"] != "nightly" || len(out) > 0 {
			t.Errorf("%v and %v", in, out)
		}
		return nil
	})
}

func TestTreesKeepTheirFormat(t *testing.T) {
	b := treeBench(t)
	mustDo(t, b, treeOffer(1, 2, "two", memberEntry("/d/a", 0x20, 2)))
	var lines []string
	for key, value := range b.dump()["mirrors"] {
		if !strings.HasPrefix(key, "p") {
			lines = append(lines, fmt.Sprintf("%x %x\n", key, value))
		}
	}
	slices.Sort(lines)
	have := []byte(strings.Join(lines, ""))
	const golden = "testdata/mirror-trees.golden"
	if *update {
		if err := os.WriteFile(golden, have, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(golden); err != nil || !bytes.Equal(have, want) {
		t.Errorf("have:\n%swant:\n%s%v", have, want, err)
	}
}

// FuzzMirrorTree is FuzzOffer for a tree, up to its commit.
func FuzzMirrorTree(f *testing.F) {
	lun := memberEntry("/d/b", 0x30, 0)
	lun.Lun, lun.Size = &mirrorpb.Lun{Target: TargetPrefix + "t", BlockSize: 512}, 1024
	exported := memberEntry("/d/a", 0x20, 2)
	exported.Exports, exported.Attributes = []*mirrorpb.Export{{Name: "e"}}, &mirrorpb.Attributes{Norm: 1, Min: 1, MaxIops: 9}
	seed := treeOffer(1, 2, "two", exported, lun).GetChangeMirror().GetBegin().Tree
	seed.Targets = []*mirrorpb.Target{{Name: TargetPrefix + "t", Portals: []*mirrorpb.Target_Portal{{Address: "192.0.2.1"}}}}
	data, _ := proto.Marshal(seed)
	f.Add(data)
	f.Fuzz(func(t *testing.T, data []byte) {
		tree := &mirrorpb.Tree{}
		if proto.Unmarshal(data, tree) != nil || CheckKnown(tree) != nil {
			return
		}
		b, offer := treeBench(t), treeOffer(1, 2, "")
		own := must[*File](t, b, &fsmpb.CreateNode{Path: "/west/own", Size: 512})
		offer.GetChangeMirror().GetBegin().Tree = tree
		if _, err := b.do(offer); err == nil {
			b.receiveTree(t, offer)
			_, _ = b.do(committing(2))
		}
		if b.check(t); b.Broken() != nil || !proto.Equal(b.lookup(t, own.Path).Node, own.Node) {
			t.Errorf("%v: %v", tree, b.Broken())
		}
	})
}

func TestOnlyTheSnapshotExportsOfAPloopDiskAreApplied(t *testing.T) {
	b, volume := pairedBench(t), memberEntry("/d/a", 0x10, 0)
	disk := &mirrorpb.Entry{Path: "/d/" + descriptorName, Kind: mirrorpb.Entry_SMALL_FILE, IsFile: true, Uuid: snapID(0x20), Serial: snapID(0x21),
		SnapshotExports: []*mirrorpb.Export{{Name: "disk", Snapshot: "{1}"}}}
	volume.SnapshotExports = []*mirrorpb.Export{{Name: "frozen", Snapshot: "s"}}
	b.receiveTree(t, treeOffer(0, 1, "", volume, disk))
	m := must[*mirrorpb.Mirror](t, b, committing(1))
	b.view(t, func(v *View) error {
		exports, notices := v.Exports(), v.MirrorNotices(m)
		if len(exports) != 1 || exports[0].Snapshot != "{1}" || len(notices) != 1 || !strings.Contains(notices[0], "frozen") {
			t.Errorf("exports %v, notices %q", exports, notices)
		}
		return nil
	})
	volume.From, disk.SnapshotExports = 1, nil
	b.receiveTree(t, treeOffer(1, 2, "", volume, disk))
	if mustDo(t, b, committing(2)); len(b.dump()["exports"]) > 0 {
		t.Errorf("the exports %q remain", b.dump()["exports"])
	}
}

func TestTheDiskOfAMaskedLunNeedsNoGuard(t *testing.T) {
	for _, masked := range []bool{false, true} {
		b, volume, target := pairedBench(t), memberEntry("/d/a", 0x10, 0), TargetPrefix+"t"
		disk := &mirrorpb.Entry{Path: "/d/" + descriptorName, Kind: mirrorpb.Entry_SMALL_FILE, IsFile: true, Uuid: snapID(0x20), Serial: snapID(0x21)}
		volume.Size, volume.Lun = 1024, &mirrorpb.Lun{Target: target, BlockSize: 512, Disk: disk.Path, Masked: masked}
		offer := treeOffer(0, 1, "", volume, disk)
		offer.GetChangeMirror().GetBegin().Tree.Targets = []*mirrorpb.Target{{Name: target, Portals: []*mirrorpb.Target_Portal{{Address: "10.0.0.1"}}}}
		b.receiveTree(t, offer)
		mustDo(t, b, committing(1))
		volume.From, volume.Lun, volume.Guarded, disk.Guarded = 1, nil, true, true // as an older site describes them
		b.receiveTree(t, treeOffer(1, 2, "", volume, disk))
		if mustDo(t, b, committing(2)); (len(b.dump()["exports"]) == 0) != masked {
			t.Errorf("masked %v: the exports are %q", masked, b.dump()["exports"])
		}
	}
}
