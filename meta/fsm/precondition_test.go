package fsm

import (
	"errors"
	"testing"

	"pstorage/meta/fsm/fsmpb"
)

func guarded(p *fsmpb.Precondition, c any) *fsmpb.Command {
	command := wrap(c)
	command.Precondition = p
	return command
}

func (b *bench) snapshotRevision(t *testing.T, n byte) (revision uint64) {
	t.Helper()
	b.view(t, func(v *View) error {
		s, err := v.Snapshot(snapID(n))
		if err == nil {
			revision = SnapshotRevision(s)
		}
		return err
	})
	return revision
}

func TestEverySettingChangesARevisionAndUseDoesNot(t *testing.T) {
	b, f := snapped(t)
	before := b.lookup(t, "/v").Revision()
	b.snap(t, b.lookup(t, "/v"), 3)
	f = b.shut(t, b.look(t, f.ID))
	if f.Revision() != before {
		t.Error("a snapshot or closing the volume has changed its revision")
	}
	mustDo(t, b, &fsmpb.CreateNode{Path: "/d", Directory: true})
	seen := map[uint64]bool{before: true, b.lookup(t, "/d").Revision(): true}
	changed := func(what any, path string) {
		revision := b.lookup(t, path).Revision()
		if seen[revision] {
			t.Errorf("%v: the revision is not new", what)
		}
		seen[revision] = true
	}
	for _, c := range []any{
		&fsmpb.Resize{Path: "/v", Size: 3 << 30}, &fsmpb.SetSchedule{Path: "/v", Schedule: &fsmpb.Schedule{Daily: 1}},
		&fsmpb.SetAttributes{Path: "/v", Attributes: &fsmpb.Attributes{MaxIops: 100}},
		&fsmpb.SetLabels{Path: "/v", Set: map[string]string{"a": "bc"}}, &fsmpb.SetLabels{Path: "/v", Set: map[string]string{"ab": "c"}, Remove: []string{"a"}},
	} {
		mustDo(t, b, c)
		changed(c, "/v")
	}
	mustDo(t, b, &fsmpb.SetQuota{Path: "/d", Limit: 1 << 40})
	changed("quota", "/d")
	b.switchTo(t, b.look(t, f.ID), 3)
	changed("rollback", "/v")
}

func TestOnlyOneOfTwoChangesOfARevisionTakesEffect(t *testing.T) {
	b, _ := snapped(t)
	p := &fsmpb.Precondition{Path: "/v", Revision: b.lookup(t, "/v").Revision()}
	results := b.batch(guarded(p, &fsmpb.Resize{Path: "/v", Size: 3 << 30}), guarded(p, &fsmpb.Resize{Path: "/v", Size: 4 << 30}))
	if err, _ := results[1].(error); !errors.Is(err, ErrPrecondition) || b.lookup(t, "/v").Node.Size != 3<<30 {
		t.Errorf("results: %v", results)
	}
	p = &fsmpb.Precondition{Snapshot: snapID(1), Revision: b.snapshotRevision(t, 1)}
	mustDo(t, b, guarded(p, &fsmpb.SetLabels{Snapshot: snapID(1), Set: map[string]string{"keep": "yes"}}))
	b.refused(t, guarded(p, &fsmpb.DeleteSnapshot{Id: snapID(1)}), ErrPrecondition)
	p.Revision = b.snapshotRevision(t, 1)
	mustDo(t, b, guarded(p, &fsmpb.DeleteSnapshot{Id: snapID(1)}))
	b.refused(t, guarded(p, &fsmpb.DeleteSnapshot{Id: snapID(1)}), ErrUnknownSnapshot)
}

func TestAPreconditionSparesAnotherVolumeOfTheSameName(t *testing.T) {
	b := requestBench(t, automationLevel)
	create := &fsmpb.CreateNode{Path: "/v", Size: 1 << 30}
	remove := guarded(&fsmpb.Precondition{Path: "/v", Uuid: must[*File](t, b, create).UUID}, &fsmpb.RemoveNode{Path: "/v"})
	mustDo(t, b, &fsmpb.Rename{Folder: Root, Name: "v", NewFolder: Root, NewName: "w"})
	b.refused(t, remove, ErrPrecondition)
	mustDo(t, b, create)
	b.refused(t, remove, ErrPrecondition)
	mustDo(t, b, &fsmpb.RemoveNode{Path: "/w"})
	b.refused(t, remove, ErrNotFound)
}
