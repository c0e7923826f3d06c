package fsm

import (
	"errors"
	"strings"
	"testing"

	"pstorage/meta/fsm/fsmpb"
)

func (b *bench) targetNamed(t *testing.T, name string) (target *fsmpb.Target) {
	t.Helper()
	if err := b.View(func(v *View) (err error) { target, err = v.Target(TargetPrefix + name); return err }); err != nil {
		t.Fatal(err)
	}
	return target
}

// keep returns the command that makes a volume a LUN of a target.
func (b *bench) keep(t *testing.T, target string, number uint32, path string) *fsmpb.AddLun {
	t.Helper()
	x, f := b.targetNamed(t, target), b.lookup(t, path)
	return &fsmpb.AddLun{Name: x.Name, Revision: x.Revision, Number: number, Volume: &fsmpb.VolumeEpoch{File: f.ID, Epoch: f.Node.Epoch}}
}

// withVolumeAndTargets returns a machine with the volume /d/v and the targets t and u.
func withVolumeAndTargets(t *testing.T) *bench {
	b := newBench(t)
	b.level(t, keptLevel)
	mustDo(t, b, &fsmpb.CreateNode{Path: "/d", Directory: true})
	mustDo(t, b, &fsmpb.CreateNode{Path: "/d/v", Size: 1 << 20})
	mustDo(t, b, &fsmpb.CreateTarget{Target: aTarget("t", "10.0.0.1")})
	mustDo(t, b, &fsmpb.CreateTarget{Target: aTarget("u", "10.0.0.2")})
	return b
}

func TestAKeptLunReplacesAnExportInOneStep(t *testing.T) {
	b := withVolumeAndTargets(t)
	mustDo(t, b, &fsmpb.CreateNode{Path: "/other", Size: 1 << 20})
	mustDo(t, b, &fsmpb.SetExport{Export: &fsmpb.Export{Name: "guard", Path: "/d/v"}})
	replacing := func(number uint32, path string) *fsmpb.AddLun {
		c := b.keep(t, "t", number, path)
		c.Replaces = "guard"
		return c
	}
	mustDo(t, b, replacing(1, "/other")) // the export belongs to another volume, and stays
	b.refused(t, replacing(1, "/d/v"), ErrExists)
	b.refused(t, b.keep(t, "t", 2, "/d/v"), ErrInUse)
	mustDo(t, b, replacing(2, "/d/v"))
	b.refused(t, &fsmpb.DeleteExport{Name: "guard"}, ErrUnknownExport)
	b.resources(t) // checks the state
}

func TestAKeptVolumeOutlivesItsLunAndItsTarget(t *testing.T) {
	b := withVolumeAndTargets(t)
	file := b.lookup(t, "/d/v").ID
	x := must[*fsmpb.Target](t, b, b.keep(t, "t", 1, "/d/v"))
	b.resources(t) // checks the state
	mustDo(t, b, &fsmpb.RemoveLun{Name: x.Name, Revision: x.Revision, Number: 1})
	x = must[*fsmpb.Target](t, b, b.keep(t, "u", 1, "/d/v"))
	x = must[*fsmpb.Target](t, b, &fsmpb.AddLun{Name: x.Name, Revision: x.Revision, Number: 2, Size: 1 << 20})
	mustDo(t, b, &fsmpb.DeleteTarget{Name: x.Name, Revision: x.Revision, Volumes: []*fsmpb.VolumeEpoch{{File: x.Luns[1].File}}})
	if f := b.lookup(t, "/d/v"); f.ID != file || f.Node.Target != "" {
		t.Errorf("%v", f.Node)
	}
	b.resources(t)
	b.refused(t, &fsmpb.RemoveNode{Path: "/iscsi/u/2"}, ErrNotFound)
	mustDo(t, b, &fsmpb.RemoveNode{Path: "/d/v"})
}

func TestAKeptVolumeBelongsToItsLunAlone(t *testing.T) {
	b := withVolumeAndTargets(t)
	mustDo(t, b, b.keep(t, "t", 1, "/d/v"))
	for _, c := range []any{
		b.keep(t, "t", 2, "/d/v"), b.keep(t, "u", 1, "/d/v"),
		&fsmpb.RemoveNode{Path: "/d/v", Force: true},
		&fsmpb.Rename{Folder: b.lookup(t, "/d").ID, Name: "v", NewFolder: Root, NewName: "w"},
		&fsmpb.Rename{Folder: Root, Name: "d", NewFolder: Root, NewName: "e"},
		withParts("r", &fsmpb.Part{Kind: VolumePart, Name: "d/v"}),
	} {
		b.refused(t, c, ErrInUse)
	}
	b.refused(t, exportOf("e", "/d/v"), ErrInvalid)
	mustDo(t, b, &fsmpb.SetExport{Export: &fsmpb.Export{Name: "backup", Path: "/d/v", Snapshot: "nightly"}})
}

func TestVolumesThatCannotBecomeLuns(t *testing.T) {
	b := withVolumeAndTargets(t)
	for _, path := range []string{"/exported", "/moving", "/attached"} {
		mustDo(t, b, &fsmpb.CreateNode{Path: path, Size: 1 << 20})
	}
	mustDo(t, b, &fsmpb.CreateNode{Path: "/odd", Size: 4096 + 512})
	mustDo(t, b, exportOf("e", "/exported"))
	mustDo(t, b, withParts("r", &fsmpb.Part{Kind: VolumePart, Name: "moving"}))
	attachment := &fsmpb.SetAttachment{File: b.lookup(t, "/attached").ID, Attachment: &fsmpb.Attachment{Host: "h"}}
	mustDo(t, b, attachment)
	b.refused(t, b.keep(t, "t", 1, "/attached"), ErrInUse)
	if _, err := b.do(b.keep(t, "t", 1, "/attached")); !strings.Contains(err.Error(), "attached to host h; stop using it there") {
		t.Error(err)
	}
	b.refused(t, b.keep(t, "t", 1, "/exported"), ErrInUse)
	b.refused(t, b.keep(t, "t", 1, "/moving"), ErrInUse)
	b.refused(t, b.keep(t, "t", 1, "/d"), ErrNotFound) // the leader has a better message
	target, directory := b.targetNamed(t, "t"), b.lookup(t, "/d")
	if err := b.View(func(v *View) error { return v.CheckKept(target, directory, "") }); !errors.Is(err, ErrInvalid) {
		t.Errorf("a directory: %v", err)
	}
	odd, opened := b.keep(t, "t", 1, "/odd"), b.keep(t, "t", 1, "/d/v")
	odd.BlockSize = 4096
	b.refused(t, odd, ErrInvalid)
	opened.Volume.Epoch++
	b.refused(t, opened, ErrConflict)
	if got := LevelOf(wrap(opened)); got != keptLevel {
		t.Errorf("level %d", got)
	}
}

func TestReservationsAndInitiatorsEndWithAKeptLun(t *testing.T) {
	b := withVolumeAndTargets(t)
	file := b.lookup(t, "/d/v").ID
	cleared := func(c func() any) {
		t.Helper()
		stale := &fsmpb.Reservations{Revision: 7, State: []byte{1}, Known: []string{"p"}, Outsiders: []string{"q"}}
		if err := b.change(func(tx *txn) { tx.putMessage(tx.reservations, nodeKey(file), stale) }); err != nil {
			t.Fatal(err)
		}
		mustDo(t, b, c())
		_ = b.View(func(v *View) error {
			if r, err := v.Reservations(file); err != nil || r.Revision != 8 || len(r.State)+len(r.Known)+len(r.Outsiders) > 0 || !v.KnowsAllInitiators(file) {
				t.Errorf("%v, %v", r, err)
			}
			return nil
		})
	}
	cleared(func() any { return b.keep(t, "t", 1, "/d/v") })
	cleared(func() any {
		return &fsmpb.RemoveLun{Name: TargetPrefix + "t", Revision: b.targetNamed(t, "t").Revision, Number: 1}
	})
}
