package ploop

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"pstorage/cs/disk/disktest"
	"pstorage/itest/harness/effort"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
	"pstorage/ploop/imagetest"
)

// memory is a folder on a disk in memory.
type memory struct{ *disktest.Mem }

func (m memory) Open(name string, _ bool) (image.File, error) {
	f, err := m.Mem.Open(name)
	return imagetest.File{File: f}, err
}

func (m memory) Create(name, _ string) (image.File, error) {
	f, err := m.Mem.Create(name)
	return imagetest.File{File: f}, err
}

func (m memory) Sync() error           { return m.SyncDir(".") }
func (m memory) Lock() (func(), error) { return func() {}, nil }

const (
	cluster = image.MinCluster
	size    = 16 * cluster
)

// lab is a disk that changes and crashes at random, and what each of its states has to read as.
type lab struct {
	t      *testing.T
	rnd    *rand.Rand
	files  Files
	format Format
	want   map[descriptor.GUID]*imagetest.Disk
	dying  bool // a crash is to come: what is written and not flushed would be anybody's guess
}

func newLab(t *testing.T, seed uint64) *lab { return newLabIn(t, seed, memory{disktest.NewMem(seed)}) }

func newLabIn(t *testing.T, seed uint64, files Files) *lab {
	l := &lab{t: t, rnd: rand.New(rand.NewPCG(seed, 1)), files: files, want: map[descriptor.GUID]*imagetest.Disk{}}
	l.format = Format{Version: 1 + int(seed%2), Size: size, Cluster: cluster, Raw: seed%4 == 3}
	if err := Create(l.files, descriptor.Name, "root.hds", l.format, nil); err != nil {
		t.Fatal(err)
	}
	l.want[descriptor.Top] = imagetest.New(size)
	return l
}

func (l *lab) open() *Tree {
	l.t.Helper()
	tree, err := Open(l.files, descriptor.Name, "")
	if err != nil {
		l.t.Fatal(err)
	}
	return tree
}

// write changes the disk until it crashes, or a few times.
func (l *lab) write(tree *Tree) error {
	d, err := tree.Disk(descriptor.Top, true)
	for i := 0; i < 10 && err == nil; i++ {
		err = l.want[descriptor.Top].Change(l.rnd, d, 40)
	}
	if err != nil {
		return err
	}
	if err := d.Close(); err != nil {
		return err
	}
	l.want[descriptor.Top].Flushed()
	return nil
}

// change does a random change of the tree. It returns what the states have to read as when it is
// done.
func (l *lab) change(tree *Tree) (map[descriptor.GUID]*imagetest.Disk, error) {
	next := map[descriptor.GUID]*imagetest.Disk{}
	maps.Copy(next, l.want)
	var snapshots []descriptor.GUID
	for _, s := range tree.States {
		if s.Temporary == "" && s.ID != descriptor.Top {
			snapshots = append(snapshots, s.ID)
		}
	}
	id := descriptor.NewGUID()
	op := l.rnd.IntN(8)
	if len(snapshots) > 0 && op > 2 {
		id = snapshots[l.rnd.IntN(len(snapshots))]
	}
	switch {
	case op == 0:
		next[descriptor.Top] = l.want[descriptor.Top].Clone()
		size := (1 + l.rnd.Int64N(2*size/cluster)) * cluster
		next[descriptor.Top].Resize(size)
		if l.rnd.IntN(2) == 0 {
			return next, l.draft(tree, size, next[descriptor.Top])
		}
		return next, tree.Resize(size)
	case op == 1 && !tree.Raw:
		return next, tree.SetVersion(1 + l.rnd.IntN(2))
	case id != "" && !slices.Contains(snapshots, id):
		next[id], next[descriptor.Top] = l.want[descriptor.Top], l.want[descriptor.Top].Clone()
		if l.rnd.IntN(2) == 0 {
			return next, tree.Snapshot(id)
		}
		return next, l.snapshotLive(tree, id, next[descriptor.Top])
	case op < 5:
		next[descriptor.Top] = l.want[id].Clone()
		return next, tree.Switch(id)
	case op == 5 && len(tree.Children(id)) == 1 && tree.Children(id)[0] != descriptor.Top:
		delete(next, id)
		return next, tree.Merge(tree.Children(id)[0], "into."+string(descriptor.NewGUID()))
	case op == 6 && len(tree.Children(id)) == 1 && tree.Children(id)[0] == descriptor.Top:
		delete(next, id)
		return next, l.deleteLive(tree, id, next)
	default:
		delete(next, id)
		return next, tree.Delete(id)
	}
}

// draft resizes a disk and writes to it, all or nothing.
func (l *lab) draft(tree *Tree, size int64, after *imagetest.Disk) error {
	draft, err := tree.Draft()
	if err == nil {
		err = draft.Resize(size)
	}
	for i := 0; i < 3 && err == nil; i++ {
		err = draft.with(func(d *image.Disk) error { return after.Change(l.rnd, d, 40) })
	}
	if err != nil {
		return err
	}
	return draft.Commit()
}

// deleteLive deletes the snapshot below a disk that is in use, and writes meanwhile.
func (l *lab) deleteLive(tree *Tree, id descriptor.GUID, next map[descriptor.GUID]*imagetest.Disk) error {
	d, err := tree.Disk(descriptor.Top, true)
	if err != nil {
		return err
	}
	if l.dying {
		return errors.Join(tree.DeleteLive(l.t.Context(), d, id), d.Close())
	}
	next[descriptor.Top] = l.want[descriptor.Top].Clone()
	deleted := make(chan error)
	go func() { deleted <- tree.DeleteLive(l.t.Context(), d, id) }()
	for i := 0; i < 30 && err == nil; i++ {
		err = next[descriptor.Top].Change(l.rnd, d, 40)
	}
	err = errors.Join(err, <-deleted)
	if err == nil {
		next[descriptor.Top].Compare(l.t, d)
	}
	return errors.Join(err, d.Close())
}

// snapshotLive takes a snapshot of a disk that is in use, and writes on.
func (l *lab) snapshotLive(tree *Tree, id descriptor.GUID, after *imagetest.Disk) error {
	d, err := tree.Disk(descriptor.Top, true)
	if err != nil {
		return err
	}
	err = tree.SnapshotLive(d, id)
	for i := 0; i < 5 && err == nil && !l.dying; i++ {
		err = after.Change(l.rnd, d, 40)
	}
	if err == nil {
		err = d.Flush()
	}
	return errors.Join(err, d.Close())
}

// check reads all states. After a crash they are as before or as next.
func (l *lab) check(next map[descriptor.GUID]*imagetest.Disk, crashed bool) {
	l.t.Helper()
	tree := l.open()
	defer tree.Close()
	found := map[descriptor.GUID]*imagetest.Disk{}
	for _, s := range tree.States {
		if s.Temporary != "" {
			continue
		}
		d, err := tree.Disk(s.ID, false)
		if err != nil {
			l.t.Fatal(err)
		}
		found[s.ID] = next[s.ID]
		if err := differs(next[s.ID], d); err != nil {
			if !crashed || differs(l.want[s.ID], d) != nil {
				l.t.Fatalf("%s: %v", s, err)
			}
			found[s.ID] = l.want[s.ID]
		}
		if err := d.Close(); err != nil {
			l.t.Fatal(err)
		}
	}
	if !crashed && len(found) != len(next) {
		l.t.Fatalf("%d states; want %d", len(found), len(next))
	}
	l.want = found
}

// difference is a Failer that keeps what it is told.
type difference struct{ error }

func (d *difference) Helper() {}
func (d *difference) Fatalf(format string, a ...any) {
	d.error = fmt.Errorf(format, a...)
	panic(d)
}

func differs(model *imagetest.Disk, d *image.Disk) (err error) {
	if model == nil {
		return errors.New("it should not be there")
	}
	defer func() {
		if found, ok := recover().(*difference); ok {
			err = found.error
		}
	}()
	model.Compare(&difference{}, d)
	return nil
}

// TestSnapshotsStayWhatTheyWere changes disks at random, and compares all of their states.
func TestSnapshotsStayWhatTheyWere(t *testing.T) {
	for seed := range effort.Seeds(t, 16) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			l := newLab(t, seed)
			for range 30 {
				tree := l.open()
				if err := l.write(tree); err != nil {
					t.Fatal(err)
				}
				next, err := l.change(tree)
				if errors.Is(err, ErrNotNow) {
					next = l.want
				} else if err != nil {
					t.Fatal(err)
				}
				tree.Close()
				l.check(next, false)
			}
		})
	}
}

// TestCrashesLeaveWholeTrees kills the machine or the process at a random step of each change.
func TestCrashesLeaveWholeTrees(t *testing.T) {
	for seed := range effort.Seeds(t, 40) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			machine := memory{disktest.NewMem(seed)}
			l := newLabIn(t, seed, machine)
			for range 20 {
				tree := l.open()
				if err := l.write(tree); err != nil {
					t.Fatal(err)
				}
				machine.Dies(1 + l.rnd.IntN(120))
				l.dying = true
				next, err := l.change(tree)
				if err == nil || errors.Is(err, ErrNotNow) {
					machine.Kill()
				}
				machine.Restart(l.rnd.IntN(3) > 0)
				l.check(next, true)
			}
		})
	}
}

func TestAnOldDiskIsNotOverwritten(t *testing.T) {
	l := newLab(t, 1)
	if err := Create(l.files, descriptor.Name, "other", l.format, nil); !errors.Is(err, fs.ErrExist) {
		t.Errorf("a second disk: %v", err)
	}
	if err := Create(l.files, "other.xml", "root.hds", l.format, nil); !errors.Is(err, fs.ErrExist) {
		t.Errorf("a second descriptor: %v", err)
	}
	if _, err := l.open().Disk(descriptor.Top, false); err != nil {
		t.Error(err)
	}
}

func TestALostDescriptorIsRestored(t *testing.T) {
	for seed := range uint64(4) {
		l := newLab(t, seed)
		if err := l.write(l.open()); err != nil {
			t.Fatal(err)
		}
		if err := l.files.Remove(descriptor.Name); err != nil {
			t.Fatal(err)
		}
		if err := Restore(l.files, descriptor.Name, "root.hds", l.format.Raw, cluster); err != nil {
			t.Fatal(err)
		}
		l.check(l.want, false)
	}
}

func TestTheFormatCanBeChanged(t *testing.T) {
	l := newLab(t, 1)
	if err := l.write(l.open()); err != nil {
		t.Fatal(err)
	}
	for _, raw := range []bool{true, false} {
		for _, preallocated := range []bool{true, false} {
			if err := l.open().SetFormat(raw, preallocated); err != nil {
				t.Fatal(err)
			}
			l.check(l.want, false)
			if tree := l.open(); tree.Raw != raw || tree.Preallocated != preallocated {
				t.Errorf("%+v", tree.Descriptor)
			}
		}
	}
}
