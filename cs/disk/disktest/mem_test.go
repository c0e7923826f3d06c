package disktest

import (
	"bytes"
	"errors"
	"testing"

	"pstorage/cs/disk"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func makeFile(t *testing.T, fsys disk.FS, dir, name string, data []byte) disk.File {
	t.Helper()
	must(t, fsys.MkdirAll(dir))
	f, err := fsys.Create(dir + "/" + name)
	must(t, err)
	n, err := f.WriteAt(data, 0)
	must(t, err)
	if n != len(data) {
		t.Fatalf("%d bytes written of %d", n, len(data))
	}
	return f
}

func content(t *testing.T, f disk.File) []byte {
	t.Helper()
	size, err := f.Size()
	must(t, err)
	p := make([]byte, size)
	_, err = f.ReadAt(p, 0)
	must(t, err)
	return p
}

// lives writes a file with synced and unsynced parts, simulates a crash, and returns the contents
// left by many seeds.
func lives(t *testing.T, power bool, visit func(synced, unsynced []byte, there bool)) {
	for seed := range uint64(200) {
		m := NewMem(seed)
		f := makeFile(t, m, "d", "f", bytes.Repeat([]byte{1}, 2*memPage))
		must(t, f.Sync())
		must(t, m.SyncDir("d"))
		must(t, m.SyncDir("."))
		_, err := f.WriteAt(bytes.Repeat([]byte{2}, memPage), memPage)
		must(t, err)
		must(t, makeFile(t, m, "d", "new", nil).Close())
		m.Restart(power)
		if _, err := f.ReadAt(make([]byte, 1), 0); !errors.Is(err, disk.ErrDead) {
			t.Fatalf("a file of an earlier life: %v", err)
		}
		f, err = m.Open("d/f")
		must(t, err)
		got := content(t, f)
		_, err = m.Open("d/new")
		visit(got[:memPage], got[memPage:], err == nil)
	}
}

func TestPowerCutKeepsTheSyncedAndMayLoseOrTearTheRest(t *testing.T) {
	old, whole, torn, there, missing := 0, 0, 0, 0, 0
	lives(t, true, func(synced, unsynced []byte, new bool) {
		if !bytes.Equal(synced, bytes.Repeat([]byte{1}, memPage)) {
			t.Error("synced bytes were lost")
		}
		switch bytes.Count(unsynced, []byte{1}) {
		case memPage:
			old++
		case 0:
			whole++
		default:
			torn++
		}
		if new {
			there++
		} else {
			missing++
		}
	})
	if old == 0 || whole == 0 || torn == 0 || there == 0 || missing == 0 {
		t.Errorf("old %d, new %d, torn %d; unsynced name there %d, missing %d: each should occur", old, whole, torn, there, missing)
	}
}

func TestFileInAFolderThatWasNotSyncedMayBeLost(t *testing.T) {
	lost := 0
	for seed := range uint64(20) {
		m := NewMem(seed)
		f := makeFile(t, m, "a/b", "f", []byte("x"))
		must(t, f.Sync())
		must(t, m.SyncDir("a/b"))
		must(t, m.SyncDir("."))
		m.Restart(true) // of a, the entry of b was never synced
		if _, err := m.Open("a/b/f"); err != nil {
			lost++
		}
	}
	if lost == 0 || lost == 20 {
		t.Errorf("lost %d times of 20", lost)
	}
}

func TestKillLosesNothingWritten(t *testing.T) {
	lives(t, false, func(_, unsynced []byte, new bool) {
		if !new || !bytes.Equal(unsynced, bytes.Repeat([]byte{2}, memPage)) {
			t.Error("written bytes were lost")
		}
	})
}

func TestFailedSyncHasForgottenItsPages(t *testing.T) {
	m := NewMem(1)
	f := makeFile(t, m, "d", "f", []byte("old"))
	must(t, f.Sync())
	must(t, m.SyncDir("d"))
	must(t, m.SyncDir("."))
	_, err := f.WriteAt([]byte("new"), 0)
	must(t, err)
	m.Fails(func(s Step) error {
		if s.Op == OpSync {
			return disk.ErrIO
		}
		return nil
	})
	if err := f.Sync(); !errors.Is(err, disk.ErrIO) {
		t.Fatal(err)
	}
	m.Fails(nil)
	must(t, f.Sync()) // succeeds, though data were lost
	m.Restart(true)
	f, err = m.Open("d/f")
	must(t, err)
	if got := content(t, f); string(got) != "old" {
		t.Errorf("after the power cut: %q", got)
	}
}

func TestFullMemoryDiskWritesWhatFits(t *testing.T) {
	m := NewMem(1)
	m.Limit(3 * memPage)
	f := makeFile(t, m, "d", "f", make([]byte, memPage))
	n, err := f.WriteAt(make([]byte, 4*memPage), memPage)
	if n != 2*memPage || !errors.Is(err, disk.ErrNoSpace) {
		t.Errorf("%d bytes, %v", n, err)
	}
	must(t, f.Punch(0, memPage))
	_, err = f.WriteAt([]byte{1}, 3*memPage)
	must(t, err)
}

func TestLifeEndsInTheStepChosen(t *testing.T) {
	m := NewMem(1)
	f := makeFile(t, m, "d", "f", nil)
	m.Dies(2)
	_, err := f.WriteAt([]byte("one"), 0)
	must(t, err)
	if _, err := f.WriteAt([]byte("two"), 3); !errors.Is(err, disk.ErrDead) {
		t.Fatal(err)
	}
	if err := m.Do(m.Life(), "db", func() { t.Error("committed after death") }); !errors.Is(err, disk.ErrDead) {
		t.Fatal(err)
	}
	m.Restart(false)
	f, err = m.Open("d/f")
	must(t, err)
	if got := content(t, f); !bytes.HasPrefix([]byte("onetwo"), got) || len(got) < 3 {
		t.Errorf("left: %q", got)
	}
}

func TestACoarseFileSystemIsFoundOut(t *testing.T) {
	m := NewMem(1)
	must(t, m.CheckHoles("."))
	m.Coarse(4)
	if err := m.CheckHoles("."); !errors.Is(err, disk.ErrHoles) {
		t.Error(err)
	}
	f := makeFile(t, m, "d", "f", nil)
	must(t, f.Truncate(16*memPage))
	_, err := f.WriteAt([]byte{1}, 5*memPage)
	must(t, err)
	for page, want := range []bool{true, true, true, true, false, false, false, false, true} {
		if hole, err := f.Hole(int64(page)*memPage, memPage); err != nil || hole != want {
			t.Errorf("page %d: a hole: %v %v", page, hole, err)
		}
	}
}
