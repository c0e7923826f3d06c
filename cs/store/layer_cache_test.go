package store

import (
	"sync/atomic"
	"syscall"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
)

func TestUnflushedWritesKeepOpenFilesNearTheLimit(t *testing.T) {
	const limit, chunks = 64, 300
	m := disktest.NewMem(1)
	created(t, m, "cs")
	s := opened(t, m, "cs", Options{MaxFiles: limit})
	for i := range uint32(chunks) {
		id := chunk.ID{File: idA.File, Index: i}
		prepared(t, s, id)
		must(t, write(s, id, access, 0, pattern(uint64(i), bs)))
		s.cache.mu.Lock()
		open := len(s.cache.ring)
		s.cache.mu.Unlock()
		if open > 2*limit {
			t.Fatalf("%d files are open with a limit of %d", open, limit)
		}
	}
	for i := range uint32(chunks) {
		wantBytes(t, s, chunk.ID{File: idA.File, Index: i}, access, 0, pattern(uint64(i), bs))
	}
	must(t, s.Close())
}

// exhaustibleFS can run out of file descriptors.
type exhaustibleFS struct {
	*disktest.Mem
	exhausted atomic.Bool
}

func (f *exhaustibleFS) Open(name string) (disk.File, error) {
	if f.exhausted.Load() {
		return nil, syscall.EMFILE
	}
	return f.Mem.Open(name)
}

func (f *exhaustibleFS) OpenRaw(name string) (disk.Raw, error) {
	if f.exhausted.Load() {
		return nil, syscall.EMFILE
	}
	return f.Mem.OpenRaw(name)
}

func TestAShortageOfDescriptorsDoesNotMarkAReplicaAsBad(t *testing.T) {
	s, m, reported := reportingStore(t, idA)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	must(t, s.Close())
	fsys := &exhaustibleFS{Mem: m}
	s = opened(t, fsys, "cs", Options{OnBadReplica: reported.add})
	fsys.exhausted.Store(true)
	_, err := readAll(s, idA, access, 0, bs)
	wantErr(t, err, syscall.EMFILE)
	_, err = s.Verify(idA, func(int) error { return nil }, nil)
	wantErr(t, err, syscall.EMFILE)
	fsys.exhausted.Store(false)
	wantBytes(t, s, idA, access, 0, pattern(1, bs))
	must(t, s.Close())
	if reported.count() != 0 {
		t.Error("the replica was reported as bad")
	}
}

func TestAnEvictionSyncsWithoutTheLockOfTheCache(t *testing.T) {
	s, m := memStore(t, idA)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	unlocked := false
	m.Fails(func(step disktest.Step) error {
		if step.Op == disktest.OpSync && s.cache.mu.TryLock() {
			unlocked = true
			s.cache.mu.Unlock()
		}
		return nil
	})
	if evictAll(s); !unlocked || s.cache.files() != 0 {
		t.Errorf("synced without the lock: %v; open files: %d", unlocked, s.cache.files())
	}
}
