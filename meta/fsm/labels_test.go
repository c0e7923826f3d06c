package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"pstorage/itest/harness/effort"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

type labels = map[string]string

func (b *bench) view(t testing.TB, read func(*View) error) {
	t.Helper()
	if err := b.View(read); err != nil {
		t.Fatal(err)
	}
}

// batch applies commands in one transaction, and returns their results.
func (b *bench) batch(commands ...any) []any {
	var logs []*raft.Log
	for _, c := range commands {
		b.index++
		logs = append(logs, entry(b.index, c))
	}
	return b.ApplyBatch(logs)
}

func TestLimitsAreInheritedAndCanBeOverriddenWithNone(t *testing.T) {
	b, _, _ := reconciled(t)
	must[*File](t, b, &fsmpb.CreateNode{Path: "/d", Directory: true, Attributes: &fsmpb.Attributes{MultiAttach: metapb.MultiAttachOn, MaxIops: 100}})
	must[*File](t, b, &fsmpb.SetAttributes{Path: "/", Attributes: &fsmpb.Attributes{MaxIops: 5, MaxBandwidth: 1 << 20, BurstSeconds: 7}})
	f := must[*File](t, b, &fsmpb.CreateNode{Path: "/d/v", Size: 1 << 20, Attributes: &fsmpb.Attributes{MaxBandwidth: metapb.NoLimit}})
	if want := (Serving{MultiAttach: true, MaxIOPS: 100, MaxBandwidth: metapb.NoLimit, BurstSeconds: 7}); f.Serving != want {
		t.Errorf("%+v, want %+v", f.Serving, want)
	}
	if f = must[*File](t, b, &fsmpb.SetAttributes{Path: "/d/v", Attributes: &fsmpb.Attributes{MultiAttach: metapb.MultiAttachOff}}); f.Serving.MultiAttach {
		t.Error("off does not override on")
	}
	for _, a := range []*fsmpb.Attributes{{MultiAttach: 3}, {MaxIops: 1 << 40}, {MaxBandwidth: 1}, {BurstBandwidth: 1 << 50}, {BurstSeconds: 3601}} {
		b.refused(t, &fsmpb.SetAttributes{Path: "/d", Attributes: a}, ErrInvalid)
	}
}

func TestProvisioningNeedsItsLevel(t *testing.T) {
	b, f := opened(t, 3, 1)
	b.level(t, provisioningLevel-1)
	labeled, implicit := take(f.ID, 1, 1, 1), take(f.ID, 1, 1, 1)
	labeled.Snapshot.Labels, implicit.Snapshot.Implicit = labels{"a": ""}, true
	for _, c := range []any{
		&fsmpb.SetAttributes{Path: "/f", Attributes: &fsmpb.Attributes{MultiAttach: metapb.MultiAttachOff}},
		&fsmpb.AddLun{Attributes: &fsmpb.Attributes{BurstSeconds: 1}},
		&fsmpb.CreateNode{Path: "/n", Attributes: &fsmpb.Attributes{MaxIops: 1}},
		&fsmpb.CreateNode{Path: "/n", Labels: labels{"a": ""}},
		&fsmpb.CreateNode{Path: "/n", Creation: &fsmpb.Creation{Uuid: snapID(9)}},
		&fsmpb.CloneNode{Path: "/n", Size: 1},
		&fsmpb.SetLabels{Path: "/f"},
		takes(labeled), takes(implicit),
	} {
		b.refused(t, c, ErrLevel)
	}
}

func TestLabelsAreChangedTogetherOrNotAtAll(t *testing.T) {
	b, _ := snapped(t)
	must[*File](t, b, &fsmpb.SetLabels{Path: "/v", Set: labels{"a": "1", "b": "2"}})
	f := must[*File](t, b, &fsmpb.SetLabels{Path: "/v", Set: labels{"example.com/c": "<é>"}, Remove: []string{"a", "absent"}})
	s := must[*fsmpb.Snapshot](t, b, &fsmpb.SetLabels{Snapshot: snapID(1), Set: labels{"s": ""}})
	if !maps.Equal(f.Node.Labels, labels{"b": "2", "example.com/c": "<é>"}) || !maps.Equal(s.Labels, labels{"s": ""}) {
		t.Errorf("volume %v, snapshot %v", f.Node.Labels, s.Labels)
	}
	many, large := labels{}, labels{}
	for i := range MaxLabels - 1 {
		many[fmt.Sprint("k", i)], large[fmt.Sprint("k", i%16)] = "", strings.Repeat("x", MaxLabelValue)
	}
	for _, set := range []labels{many, large, {"": "x"}, {"a-": "x"}, {"a b": "x"}, {strings.Repeat("k", MaxLabelKey+1): ""},
		{"k": "two\nlines"}, {"k": "\x1b[2J"}, {"k": strings.Repeat("x", MaxLabelValue+1)}} {
		b.refused(t, &fsmpb.SetLabels{Path: "/v", Set: set}, ErrInvalid)
	}
	b.refused(t, &fsmpb.SetLabels{Path: "/v", Set: labels{"b": "3"}, Remove: []string{"b"}}, ErrInvalid)
	b.refused(t, &fsmpb.SetLabels{Path: "/", Set: labels{"a": ""}}, ErrInvalid)
	b.refused(t, &fsmpb.CreateNode{Path: "/n", Size: 512, Labels: labels{"-": ""}}, ErrInvalid)
	b.refused(t, &fsmpb.SetLabels{Snapshot: snapID(9)}, ErrUnknownSnapshot)
}

func TestUUIDsAndLabelsSurviveRollbacks(t *testing.T) {
	b, derived := snapped(t)
	chosen := must[*File](t, b, &fsmpb.CloneNode{Snapshot: snapID(1), Path: "/c", Creation: &fsmpb.Creation{Uuid: snapID(9)}})
	b.snap(t, chosen, 3)
	for snapshot, f := range map[byte]*File{2: derived, 3: chosen} {
		must[*File](t, b, &fsmpb.SetLabels{Path: f.Path, Set: labels{"k": "v"}})
		now := b.switchTo(t, b.switchTo(t, f, snapshot), snapshot)
		b.view(t, func(v *View) error {
			found, err := v.ByUUID(f.UUID)
			if err == nil && (found.ID != now.ID || found.Node.Labels["k"] != "v" || len(f.UUID) != 16) {
				t.Errorf("%x is file %d with %v, want file %d", f.UUID, found.ID, found.Node.Labels, now.ID)
			}
			if _, err := v.ByUUID(slices.Concat(v.uuidPrefix(), nodeKey(now.ID|uuidVariant))); !errors.Is(err, ErrNotFound) {
				t.Errorf("%s has a second UUID: %v", f.Path, err)
			}
			return err
		})
	}
}

func TestACreationWithAUUIDCanBeRepeated(t *testing.T) {
	b, f := snapped(t)
	create := func(path string, id []byte, digest uint64) *fsmpb.CreateNode {
		return &fsmpb.CreateNode{Path: path, Size: 512, Creation: &fsmpb.Creation{Uuid: id, Digest: digest}}
	}
	results := b.batch(create("/n", snapID(9), 1), create("/n", snapID(9), 1), create("/m", snapID(9), 2))
	if err, _ := results[2].(error); results[0].(*File).ID != results[1].(*File).ID || !errors.Is(err, ErrExists) {
		t.Errorf("in one batch: %v", results)
	}
	b.refused(t, create("/n", snapID(8), 1), ErrExists)
	b.refused(t, create("/m", f.UUID, 0), ErrExists)
	b.refused(t, create("/m", slices.Concat(f.UUID[:15], []byte{200}), 0), ErrInvalid)
	b.refused(t, create("/m", snapID(0), 0), ErrInvalid)
	must[*File](t, b, &fsmpb.RemoveNode{Path: "/n"})
	if again := must[*File](t, b, create("/m", snapID(9), 2)); !bytes.Equal(again.UUID, snapID(9)) {
		t.Errorf("UUID %x", again.UUID)
	}
	b.check(t)
}

// cloning returns a pending implicit snapshot, number 3, of the volume of snapped.
func cloning(f *File) *fsmpb.TakeSnapshots {
	s := take(f.ID, 1, 3, 3)
	s.Pending, s.Snapshot.Implicit, s.Snapshot.Clone = true, true, &fsmpb.CloneNode{Path: "/c", Size: 3 << 30, Labels: labels{"k": "v"}}
	return takes(s)
}

func TestAnImplicitSnapshotStaysOnlyForItsClones(t *testing.T) {
	for name, c := range map[string]struct {
		then   func(f *File) []any
		cloned bool
	}{
		"flushed":      {func(f *File) []any { return []any{flushed(f.ID, 4)} }, true},
		"closed clean": {func(f *File) []any { return []any{&fsmpb.CloseFile{File: f.ID, Epoch: 1, Client: alice, Clean: true}} }, true},
		"holder dies": {func(f *File) []any {
			return []any{&fsmpb.Grant{File: f.ID, Epoch: 1, Holder: &fsmpb.Holder{Id: alice}}}
		}, false},
		"name taken": {func(f *File) []any { return []any{&fsmpb.CreateNode{Path: "/c", Size: 512}, flushed(f.ID, 4)} }, false},
	} {
		t.Run(name, func(t *testing.T) {
			b, f := snapped(t)
			must[*Taken](t, b, cloning(f))
			b.refused(t, &fsmpb.CloneNode{Snapshot: snapID(3), Path: "/early"}, ErrPending)
			b.batch(c.then(f)...)
			b.check(t)
			b.wantShown(t, f.ID, 2)
			if c.cloned {
				if n := b.lookup(t, "/c").Node; n.Size != 3<<30 || n.Labels["k"] != "v" || !bytes.Equal(n.ParentSnapshot, snapID(3)) {
					t.Errorf("the clone is %v", n)
				}
				b.clone(t, 3, "/d")
				must[*File](t, b, &fsmpb.RemoveNode{Path: "/c"})
				b.refused(t, &fsmpb.Merged{File: f.ID, Layer: 3}, ErrInUse)
				must[*File](t, b, &fsmpb.RemoveNode{Path: "/d"})
			}
			if _, err := b.do(&fsmpb.CloneNode{Snapshot: snapID(3), Path: "/late"}); !errors.Is(err, ErrUnknownSnapshot) {
				t.Errorf("a clone of a layer that may be merged: %v", err)
			}
			must[*File](t, b, &fsmpb.Merged{File: f.ID, Layer: 3})
			b.check(t)
		})
	}
}

func TestAnImpossibleCloneTakesNoSnapshot(t *testing.T) {
	b, f := snapped(t)
	must[*File](t, b, &fsmpb.CreateNode{Path: "/small", Directory: true})
	must[*File](t, b, &fsmpb.SetQuota{Path: "/small", Limit: 1 << 30})
	for want, clone := range map[error]*fsmpb.CloneNode{
		ErrExists: {Path: "/f"}, ErrNotFound: {Path: "/no/c"}, ErrQuota: {Path: "/small/c"}, ErrInvalid: {Path: "/c", Size: 1 << 30},
	} {
		c := cloning(f)
		c.Files[0].Snapshot.Clone = clone
		b.refused(t, c, want)
	}
}

// labeledVolumes creates /d0/v00000 and so on, in two directories. Each has the labels n and tens.
func labeledVolumes(t testing.TB, count int) *bench {
	b := newBench(t)
	b.level(t, Level)
	commands := []any{&fsmpb.CreateNode{Path: "/d0", Directory: true}, &fsmpb.CreateNode{Path: "/d1", Directory: true}}
	for i := range count {
		commands = append(commands, &fsmpb.CreateNode{Path: fmt.Sprintf("/d%d/v%05d", 2*i/count, i), Size: 512,
			Labels: labels{"n": fmt.Sprint(i), "tens": fmt.Sprint(i % 10)}})
	}
	for part := range slices.Chunk(commands, 500) {
		b.batch(part...)
	}
	return b
}

func TestASearchIsPagedAndBounded(t *testing.T) {
	effort.Sequential(t)
	const count = maxVisited + 100
	b := labeledVolumes(t, count)
	for _, c := range []struct {
		selector           Selector
		limit, found, page int
	}{
		{Selector{{"tens", new("3")}}, 1000, count / 10, 3},
		{Selector{{"tens", nil}, {"n", new(fmt.Sprint(count - 1))}}, 1000, 1, 2},
		{Selector{{"n", new("1")}}, 1, 1, 2},
		{Selector{{"n", new("")}}, 1, 0, 2},
		{Selector{{"ten", nil}}, 1, 0, 2},
	} {
		var paths []string
		pages := 0
		for after := ""; pages == 0 || after != ""; pages++ {
			b.view(t, func(v *View) (err error) {
				var files []*File
				files, after, err = v.SearchVolumes(Search{Path: "/", Recursive: true, Selector: c.selector, Limit: c.limit}, after)
				for _, f := range files {
					paths = append(paths, f.Path)
				}
				return err
			})
		}
		if !slices.IsSorted(paths) || len(paths) != c.found || len(slices.Compact(paths)) != c.found || pages != c.page {
			t.Errorf("%s: %d volumes on %d pages, want %d on %d", c.selector[0].Key, len(paths), pages, c.found, c.page)
		}
	}
}

// BenchmarkSearch10000 measures the worst case: only the last of 10,000 volumes matches.
func BenchmarkSearch10000(b *testing.B) {
	m := labeledVolumes(b, 10_000)
	for b.Loop() {
		m.view(b, func(v *View) error {
			_, _, err := v.SearchVolumes(Search{Path: "/", Recursive: true, Selector: Selector{{"n", new("9999")}}, Limit: 100}, "")
			return err
		})
	}
}
