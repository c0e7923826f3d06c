package admin_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	"pstorage/admin"
	"pstorage/backup/objects"
	"pstorage/backup/objects/objectstest"
	"pstorage/backup/repo"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/effort"
)

// failingStore accepts a number of uploads, and then calls fail for each further one.
type failingStore struct {
	objects.Store
	allowed atomic.Int64
	fail    func(put func() error) error
}

func (s *failingStore) Put(ctx context.Context, key string, data []byte) error {
	put := func() error { return s.Store.Put(ctx, key, data) }
	if s.allowed.Add(-1) >= 0 {
		return put()
	}
	return s.fail(put)
}

func TestABackupOfADirectoryCanFailAtEachUpload(t *testing.T) {
	effort.Slow(t)
	for name, fail := range map[string]func(put func() error, cancel func()) error{
		"full disk":  func(func() error, func()) error { return syscall.ENOSPC },
		"lost reply": func(put func() error, _ func()) error { _ = put(); return syscall.ECONNRESET },
		"canceled":   func(_ func() error, cancel func()) error { cancel(); return context.Canceled },
	} {
		t.Run(name, func(t *testing.T) { failEachUpload(t, fail) })
	}
}

func failEachUpload(t *testing.T, fail func(put func() error, cancel func()) error) {
	t.Parallel()
	const unlimited = 1 << 30
	cluster, m := startMounted(t)
	c, store := cluster.Admin, &failingStore{Store: objectstest.NewMemory()}
	store.allowed.Store(unlimited)
	r := ok(admin.InitRepository(t.Context(), admin.RepositoryOptions{Store: store, Password: []byte("secret")}))
	m.mkdir("vm")
	var states []map[string]string
	change := func(seed uint64) {
		m.put("vm/base", blocktest.Bytes(2*seed, largeFile))
		m.put("vm/top", blocktest.Bytes(2*seed+1, largeFile))
		m.put("vm/config", fmt.Append(nil, seed))
		states = append(states, m.tree("vm"))
	}
	change(0)
	backUpDirectory(t, c, r, "vm")
	for allowed := range int64(30) {
		change(uint64(allowed) + 1)
		ctx, cancel := context.WithCancel(t.Context())
		store.fail = func(put func() error) error { return fail(put, cancel) }
		store.allowed.Store(allowed)
		_, err := c.CreateBackups(ctx, r, []string{"vm"}, admin.CreateBackupOptions{})
		cancel()
		store.allowed.Store(unlimited)

		to := fmt.Sprint("copy", allowed)
		restoreTo(t, c, r, "vm", to)
		var seed int
		ok(fmt.Sscan(string(m.read(to+"/config")), &seed))
		if m.wantTree(to, states[seed]); err == nil {
			m.wantTree(to, m.tree("vm"))
			if damaged := ok(r.Check(t.Context(), repo.CheckOptions{})).Damaged; len(damaged) > 0 || allowed < 3 {
				t.Errorf("after %d failures, damaged: %+v", allowed, damaged)
			}
			return
		}
	}
	t.Error("no backup has succeeded")
}

func TestAResumedSalvageReportsWhatWasLostBeforeTheInterruption(t *testing.T) {
	effort.Slow(t)
	_, c := withVolume(t, 1)
	r, store := newRepository(t)
	ctx, options := t.Context(), smallVolume
	options.Size = 24 << 20
	ok(c.CreateVolume(ctx, "big", options))
	var first string
	for i := range int64(3) { // each backup has a pack of its own
		v, client := openVolume(t, c, "big")
		blocktest.Must(t, v, blocktest.Write(i*(10<<20), blocktest.Bytes(uint64(i), 1<<20)))
		check(client.Close())
		if b := backUp(t, c, r, "big"); i == 0 {
			first = b.ID
		}
	}
	store.lose(t, "packs/", first)
	whole := r.Salvaging()
	restoreTo(t, c, whole, "big", "whole")
	want, _ := whole.Lost()

	interrupted, cancel := context.WithCancel(ctx)
	defer cancel()
	_, err := c.RestoreBackup(interrupted, r.Salvaging(), "big", admin.RestoreOptions{To: "copy", Progress: func(p admin.BackupProgress) {
		if p.Position > 10<<20 {
			cancel()
		}
	}})
	if err == nil {
		t.Fatal("the salvage was not interrupted")
	}
	_, err = c.RestoreBackup(ctx, r, "big", admin.RestoreOptions{To: "copy"})
	wantError(t, err, admin.Damaged, "--salvage")
	resumed := r.Salvaging()
	restoreTo(t, c, resumed, "big", "copy")
	if got, _ := resumed.Lost(); len(want) == 0 || !slices.Equal(got, want) || !bytes.Equal(contentsOf(t, c, "copy"), contentsOf(t, c, "whole")) {
		t.Errorf("lost %+v, want %+v", got, want)
	}
}
