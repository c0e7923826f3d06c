package fsm

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"

	"pstorage/meta/fsm/fsmpb"
)

// fill creates directories, and volumes of 100 bytes.
func fill(t *testing.T, b *bench, paths ...string) {
	t.Helper()
	for _, path := range paths {
		if path[len(path)-1] == '/' {
			must[*File](t, b, &fsmpb.CreateNode{Path: path[:len(path)-1], Directory: true})
		} else {
			must[*File](t, b, &fsmpb.CreateNode{Path: path, Size: 100})
		}
	}
}

func TestTheIndexOfAnEarlierReleasesSnapshotIsRebuilt(t *testing.T) {
	for name, earlier := range map[string]func(*bolt.Tx) error{
		"it has none": func(tx *bolt.Tx) error { return tx.DeleteBucket(indexBucket) },
		"it has not updated it": func(btx *bolt.Tx) error {
			tx := open(btx)
			id, n, err := tx.find("/a")
			n.Size = 100
			tx.putNode(id, n)
			tx.count(appliedKey)
			return err
		},
	} {
		from, to := newBench(t), newBench(t)
		must[*File](t, from, &fsmpb.CreateNode{Path: "/a", Size: map[bool]uint64{true: 100, false: 1}[name == "it has none"]})
		fill(t, from, "/d/", "/d/b")
		var snapshot bytes.Buffer
		if err := from.db.Update(earlier); err != nil {
			t.Fatal(err)
		}
		if err := from.db.View(func(tx *bolt.Tx) error { _, err := tx.WriteTo(&snapshot); return err }); err != nil {
			t.Fatal(err)
		}
		if err := to.Restore(io.NopCloser(&snapshot)); err != nil {
			t.Fatal(err)
		}
		err := to.View(func(v *View) error {
			if files, size, _ := v.Totals(); files != 2 || size != 200 || v.Count(Volumes) != 2 {
				return fmt.Errorf("%d files of %d bytes", files, size)
			}
			return v.Check()
		})
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func pathsOf(files []*File) (paths []string) {
	for _, f := range files {
		paths = append(paths, f.Path)
	}
	return paths
}

func TestPagesMakeUpTheWholeList(t *testing.T) {
	b := newBench(t)
	fill(t, b, "/a/", "/a/b/", "/a/b/c", "/a/b/d/", "/a/b-", "/a/e", "/a-", "/f/", "/f/g")
	err := b.View(func(v *View) error {
		for _, path := range []string{"/", "/a"} {
			for _, recursive := range []bool{false, true} {
				whole, err := v.List(path, recursive, 100)
				var paged []*File
				for more, after := true, ""; more && err == nil; after = paged[len(paged)-1].Path {
					var page []*File
					page, more, err = v.ListAfter(path, recursive, after, 1)
					paged = append(paged, page...)
				}
				if err != nil || !slices.Equal(pathsOf(paged), pathsOf(whole)) {
					t.Errorf("%s: %q, want %q: %v", path, pathsOf(paged), pathsOf(whole), err)
				}
			}
		}
		rest, _, err := v.ListAfter("/", true, "/a/c/removed", 2)
		if !slices.Equal(pathsOf(rest), []string{"/a/e", "/a-"}) {
			t.Errorf("after a removed entry: %q", pathsOf(rest))
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

func TestDescriptorsAreTheOnlySmallFilesAmongVolumes(t *testing.T) {
	b := newBench(t)
	b.level(t, Level)
	fill(t, b, "/d/", "/d/v", "/w")
	for _, name := range []string{"small", descriptorName} {
		must[*File](t, b, &fsmpb.MakeInode{Folder: firstNode, Name: name})
	}
	err := b.View(func(v *View) error {
		below, err := v.ListVolumes("/d", true, 10)
		top, _ := v.ListVolumes("/", false, 10)
		if got := pathsOf(append(below, top...)); !slices.Equal(got, []string{"/d/" + descriptorName, "/d/v", "/w"}) {
			t.Error(got)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

func TestAttributesReachTheChunksInALargeDirectory(t *testing.T) {
	b, f := opened(t, 3, 2)
	b.level(t, Level)
	directory := b.make(t, Root, "d", true)
	var logs []*raft.Log
	for i := range maxWalk + 1 {
		b.index++
		logs = append(logs, entry(b.index, &fsmpb.MakeInode{Folder: directory, Name: fmt.Sprint(i)}))
	}
	b.ApplyBatch(logs)
	for _, step := range []struct {
		path     string
		degraded uint64
	}{{"/d", 0}, {"/", 2}} {
		must[*File](t, b, &fsmpb.SetAttributes{Path: step.path, Attributes: &fsmpb.Attributes{Norm: 4, Min: 2}})
		if b.check(t); b.look(t, f.ID).Counts.Degraded != step.degraded {
			t.Errorf("%s: %+v", step.path, b.look(t, f.ID).Counts)
		}
	}
}

func TestTheIndexListsOnlyDeletedSnapshots(t *testing.T) {
	b, f, _ := reconciled(t)
	for n := byte(1); n <= 10; n++ {
		must[*Taken](t, b, takes(take(f.ID, 1, uint32(n), n)))
	}
	for _, n := range []byte{7, 2, 4} {
		must[*fsmpb.Snapshot](t, b, &fsmpb.DeleteSnapshot{Id: snapID(n)})
	}
	if _, err := b.do(&fsmpb.Merged{File: f.ID, Layer: 4}); err != nil {
		t.Fatal(err)
	}
	b.check(t)
	if err := b.db.Update(func(tx *bolt.Tx) error { return createBucket(tx, indexBucket) }); err != nil {
		t.Fatal(err)
	}
	upgraded, got := newBench(t), ""
	b.copyTo(t, upgraded)
	err := upgraded.View(func(v *View) error { got = chain(slices.Collect(DeletedSnapshots(v))); return nil })
	if err != nil || got != "2@2 7@7" {
		t.Errorf("%s, %v", got, err)
	}
}
