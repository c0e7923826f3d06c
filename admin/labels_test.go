package admin_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/blockstore/blocktest"
)

const someUUID = "0b7cbb52-6f0c-4d4e-9c53-5d3f1c1f7a10"

func errorOnly[T any](_ T, err error) error { return err }

func TestAVolumeIsFoundByItsUUIDAfterARenameAndARollback(t *testing.T) {
	_, c := withVolume(t, 0)
	ctx := t.Context()
	before := ok(c.SetLabels(ctx, "demo", admin.LabelChange{Set: views.Labels{"k": "v"}})).Volume
	s := ok(c.TakeSnapshots(ctx, []string{"demo"}, admin.SnapshotOptions{Name: "a", Labels: views.Labels{"s": "1"}}))[0]
	ok(c.Rollback(ctx, ok(c.PlanRollback(ctx, "demo@a"))))
	check(c.RenameVolume(ctx, "demo", "db"))
	if v := ok(c.VolumeByUUID(ctx, before.UUID)); v.Name != "db" || v.ID == before.ID || v.Labels["k"] != "v" {
		t.Errorf("%+v", v)
	}
	if found := ok(c.SnapshotByUUID(ctx, s.UUID)); found.At() != "db@a" || found.Labels["s"] != "1" {
		t.Errorf("%+v", found)
	}
	wantError(t, errorOnly(c.VolumeByUUID(ctx, someUUID)), admin.NotFound, "no volume has the UUID")
	wantError(t, errorOnly(c.VolumeByUUID(ctx, "db")), admin.Invalid, "invalid UUID")
}

func TestACreationWithAUUIDReturnsItsFirstResult(t *testing.T) {
	cluster, c := withVolume(t, 0)
	ctx := t.Context()
	for name, create := range map[string]func(name string, labels views.Labels) ([]views.Volume, error){
		"created": func(name string, labels views.Labels) ([]views.Volume, error) {
			v, err := c.CreateVolume(ctx, name, admin.VolumeOptions{Size: 4 << 20, UUID: someUUID, Labels: labels})
			return []views.Volume{v}, err
		},
		"of-snapshot": func(name string, labels views.Labels) ([]views.Volume, error) {
			return c.CreateClones(ctx, "demo@of-snapshot", []string{name}, admin.CloneOptions{Size: 4 << 20, UUID: someUUID, Labels: labels})
		},
		"of-volume": func(name string, labels views.Labels) ([]views.Volume, error) {
			return c.CreateClones(ctx, "demo", []string{name}, admin.CloneOptions{Size: 4 << 20, UUID: someUUID, Labels: labels})
		},
	} {
		takeSnapshot(t, c, "demo", name)
		labels := views.Labels{"a": "1", "b": "2", "c": "3"}
		first := ok(create(name, labels))[0]
		ok(c.SetLabels(ctx, name, admin.LabelChange{Remove: []string{"a"}}))
		if name == "of-volume" {
			check(cluster.RestartMeta(ctx))
		}
		if again := ok(create(name, labels))[0]; again.ID != first.ID || again.UUID != someUUID || again.Size != 4<<20 || first.Labels["a"] != "1" {
			t.Errorf("%s: first %+v, then %+v", name, first, again)
		}
		wantError(t, errorOnly(create(name, nil)), admin.Exists, "different arguments")
		wantError(t, errorOnly(create("other", labels)), admin.Exists, "belongs to volume "+name)
		check(c.RemoveVolume(ctx, ok(c.PlanRemoveVolume(ctx, name))))
	}
}

func TestASnapshotWithAUUIDReturnsItsFirstResult(t *testing.T) {
	_, c := withVolume(t, 0)
	take := func(name, label string) ([]views.Snapshot, error) {
		return c.TakeSnapshots(t.Context(), []string{"demo"}, admin.SnapshotOptions{Name: name, UUID: someUUID, Labels: views.Labels{"k": label}})
	}
	ok(take("a", "1"))
	ok(c.SetLabels(t.Context(), "demo@a", admin.LabelChange{Set: views.Labels{"k": "2"}}))
	if again := ok(take("a", "1"))[0]; again.UUID != someUUID || again.Labels["k"] != "2" {
		t.Errorf("%+v", again)
	}
	wantError(t, errorOnly(take("b", "1")), admin.Exists, "different arguments")
	wantError(t, errorOnly(take("a", "2")), admin.Exists, "different arguments")
}

func TestPagesOfSnapshotsContinueAfterDeletions(t *testing.T) {
	_, c := withVolume(t, 0)
	ctx := t.Context()
	ok(c.CreateDirectory(ctx, "d", nil))
	ok(c.CreateVolume(ctx, "d/v", smallVolume))
	for i := range 4 {
		ok(c.TakeSnapshots(ctx, []string{"demo", "d/v"}, admin.SnapshotOptions{Name: fmt.Sprint("s", 9-i), Labels: views.Labels{"old": fmt.Sprint(i < 3)}}))
		if i == 1 {
			ok(c.Rollback(ctx, ok(c.PlanRollback(ctx, "demo@s9"))))
		}
	}
	if page := ok(c.SnapshotPage(ctx, "demo", admin.Filter{After: "s8", Limit: 1})); len(page.Items) != 1 || page.Items[0].Name != "s7" {
		t.Errorf("after s8: %+v", page)
	}
	wantError(t, errorOnly(c.SnapshotPage(ctx, "demo", admin.Filter{After: "d/v@s8"})), admin.Invalid, "not a snapshot of demo")
	var names []string
	for filter := (admin.Filter{Labels: []string{"old=true"}, Limit: 2}); len(names) == 0 || filter.After != ""; {
		page := ok(c.SnapshotPage(ctx, "", filter))
		names, filter.After = append(names, views.Map(page.Items, views.Snapshot.At)...), page.Next
		check(c.DeleteSnapshots(ctx, &admin.DeleteSnapshotsPlan{Snapshots: page.Items}))
	}
	if want := []string{"d/v@s9", "d/v@s8", "d/v@s7", "demo@s9", "demo@s8", "demo@s7"}; !slices.Equal(names, want) {
		t.Errorf("%v, want %v", names, want)
	}
}

func TestAVolumeInUseIsClonedBySeveralCallers(t *testing.T) {
	cluster, c := withVolume(t, 1)
	ctx := t.Context()
	source, client := openVolume(t, cluster.NewClient(nil), "demo")
	blocktest.Must(t, source, blocktest.Write(0, blocktest.Bytes(1, 4096)))
	options := admin.CloneOptions{Size: 4 << 20, Attributes: smallVolume.Attributes.Changeable()}
	var callers sync.WaitGroup
	for i := range 4 {
		callers.Go(func() { ok(c.CreateClones(ctx, "demo", []string{fmt.Sprint("a", i), fmt.Sprint("b", i)}, options)) })
	}
	callers.Wait()
	blocktest.Must(t, source, blocktest.Write(0, blocktest.Bytes(2, 4096)))
	later := ok(c.CreateClones(ctx, "demo", []string{"later"}, options))[0]
	check(client.Close())
	if later.CloneOf != "demo" || later.Size != 4<<20 || len(ok(c.AllSnapshots(ctx))) != 0 || ok(c.Volume(ctx, "demo")).Snapshots > 5 {
		t.Errorf("clone %+v of %+v", later, ok(c.Volume(ctx, "demo")))
	}
	writeBlock(t, c, "later", 3<<20, 3)
	wantBlock(t, c, "later", 3<<20, 3)
	wantBlock(t, c, "later", 0, 2)
	for i := range 4 {
		wantBlock(t, c, fmt.Sprint("b", i), 0, 1)
	}
	wantError(t, errorOnly(c.CreateClones(ctx, "demo", []string{"x"}, admin.CloneOptions{Size: 1 << 20})), admin.Invalid, "cannot be smaller")
	wantError(t, errorOnly(c.CreateClones(ctx, "absent", []string{"x"}, options)), admin.NotFound, "absent")
}
