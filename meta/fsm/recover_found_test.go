package fsm

import (
	"fmt"
	"slices"
	"testing"

	"pstorage/meta/fsm/fsmpb"
)

func finds(f *File, index uint32, before, version uint64, servers ...uint32) *fsmpb.Alter {
	return &fsmpb.Alter{Files: []*fsmpb.FileChanges{{File: f.ID,
		Changes: []*fsmpb.Change{{Index: index, Version: before, Found: servers, FoundVersion: version}}}}}
}

// Recovered metadata take over from chunk servers the chunks that they miss, also beyond the known
// end of a file, and members that they do not know.
func TestChunksAreWhatWasFoundOfThem(t *testing.T) {
	b, f := opened(t, 5, 1)
	b.level(t, Level)
	mustDo(t, b, &fsmpb.SetQuota{Path: "/", Limit: f.Node.Size})
	index := uint32(f.Node.Size/f.Node.ChunkSize) + 3
	want := []uint32{firstServer + 3, firstServer + 4}
	for i, k := range []uint32{0, index} {
		before := []uint64{1, 0}[i]
		if r := must[*Altered](t, b, finds(f, k, before, before, want...)); r.Outcomes[0].Err == nil {
			t.Errorf("chunk %d becomes what is no newer", k)
		}
		if r := must[*Altered](t, b, finds(f, k, before, 7, want...)); r.Outcomes[0].Err != nil {
			t.Fatal(r.Outcomes[0].Err)
		}
		if c := b.chunkOf(t, f.ID, k); c.Version != 7 || !slices.Equal(c.Insync, want) || len(c.Former) != 3*(1-i) {
			t.Errorf("chunk %d is %+v", k, c)
		}
	}
	if r := must[*Altered](t, b, finds(f, MaxSize/MinChunkSize, 0, 7, want...)); r.Outcomes[0].Err == nil {
		t.Error("a file has a chunk beyond all ends")
	}
	if err := b.View(func(v *View) error {
		n, err := v.File(f.ID)
		if size := uint64(index+1) * f.Node.ChunkSize; err == nil && n.Node.Size != size {
			t.Errorf("the file has %d bytes, its last chunk ends at %d", n.Node.Size, size)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	b.check(t)
}

// A volume that was created in the lost changes comes back under another name. One that was removed
// before does not.
func TestFilesAreMadeAgainOfWhatWasFound(t *testing.T) {
	b, f := opened(t, 5, 1)
	b.level(t, Level)
	gone := must[*File](t, b, &fsmpb.CreateNode{Path: "/gone", Size: 1 << 30})
	must[*File](t, b, &fsmpb.RemoveNode{Path: "/gone"})
	mustDo(t, b, &fsmpb.SetMember{Id: "1", Address: "a"})
	mustDo(t, b, &fsmpb.Recovered{Id: 1, Skip: 1 << 20})
	find := func(id uint64) error {
		c := finds(&File{ID: id}, 2, 0, 5, firstServer)
		c.Files[0].Found = &fsmpb.FoundFile{ChunkSize: 8 << 20, Created: 7}
		return must[*Altered](t, b, c).Outcomes[0].Err
	}
	later := gone.ID + 1
	must[*File](t, b, &fsmpb.CreateNode{Path: fmt.Sprintf("/recovered-%d", later), Directory: true})
	for id, want := range map[uint64]bool{f.ID: true, gone.ID: false, later: true, later + 1<<20: false} {
		if err := find(id); (err == nil) != want {
			t.Errorf("file %d: %v", id, err)
		}
	}
	n := b.at(t, fmt.Sprintf("/recovered-%d-", later)).Node
	if n.Size != 24<<20 || n.ChunkSize != 8<<20 || n.Clean || n.ReconciledEpoch == n.Epoch {
		t.Errorf("%v", n)
	}
	b.check(t)
}

func TestAFileThatRecoveredMetadataMayLackDoesNotCountAsDeleted(t *testing.T) {
	b, f := opened(t, 5, 1)
	b.level(t, Level)
	gone := must[*File](t, b, &fsmpb.CreateNode{Path: "/gone", Size: 1 << 30})
	must[*File](t, b, &fsmpb.RemoveNode{Path: "/gone"})
	mustDo(t, b, &fsmpb.SetMember{Id: "1", Address: "a"})
	mustDo(t, b, &fsmpb.Recovered{Id: 1, Skip: 1 << 20})
	skipped, unused := gone.ID+1, gone.ID+2<<20
	err := b.View(func(v *View) error {
		for id, want := range map[uint64]bool{f.ID: false, gone.ID: true, skipped: false, unused: false} {
			if got := v.WasDeleted(id); got != want {
				t.Errorf("WasDeleted(%d) = %v", id, got)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
