package store

import (
	"testing"

	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
)

// syncHookFS calls a function during each sync of a directory.
type syncHookFS struct {
	disk.FS
	hook func()
}

func (f syncHookFS) SyncDir(name string) error {
	f.hook()
	return f.FS.SyncDir(name)
}

func TestRemovingADirectoryDoesNotDelayFilesInOthers(t *testing.T) {
	m := disktest.NewMem(1)
	must(t, m.MkdirAll("chunks/07/old"))
	var d directories
	d.fs = syncHookFS{m, func() { // deadlocks if the removal holds a lock of all directories
		f, err := d.create("chunks/07/new/layer")
		must(t, err)
		must(t, f.Close())
	}}
	must(t, d.syncOrRemove("chunks/07/old"))
	if names, err := m.List("chunks/07"); err != nil || len(names) != 1 || names[0] != "new/" {
		t.Errorf("the directories are %v, %v", names, err)
	}
}
