package repo

import (
	"context"
	"errors"
	"iter"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/backup/objects"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/effort"
)

// twoGenerations returns a backup with four packs of data, and a later one that uses all of the
// first, one block of the second and third, and nothing of the fourth.
func twoGenerations(f fixture) (old, recent saved) {
	old = f.save("vm", newImage(tebibyte, firstBlocks(12)...), saved{})
	return old, f.save("vm", newImage(tebibyte, 0, 1, 2, 4, 8), old)
}

func TestPruneWaitsForTheGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		old, recent := twoGenerations(f)
		f.delete(old)
		time.Sleep(DefaultGrace - time.Second)
		if result := f.prune(PruneOptions{Grace: DefaultGrace}); result != (PruneResult{Waiting: 1}) {
			t.Errorf("within the grace period: %+v", result)
		}
		f.restores(old)

		time.Sleep(time.Second)
		before := f.packBytes()
		planned := f.prune(PruneOptions{Grace: DefaultGrace, DryRun: true})
		f.restores(old)
		result := f.prune(PruneOptions{Grace: DefaultGrace})
		if want := (PruneResult{DeletedPacks: 2, RewrittenPacks: 2, Freed: before - f.packBytes()}); result != want || planned != want {
			t.Errorf("planned %+v, got %+v, want %+v", planned, result, want)
		}
		f.restores(recent, f.save("vm", recent.image.with(1, 5), recent))
		f.fails(restore(t.Context(), f.Repository, old), ErrNoBackup)
		f.isHealthy()
	})
}

func TestAPruneRunsBeforeEachRequestOfAnotherOperation(t *testing.T) {
	effort.Slow(t)
	operations := map[string]func(f fixture, r *Repository, recent saved){
		"restore": func(f fixture, r *Repository, recent saved) { f.ok(restore(f.t.Context(), r, recent)) },
		"check": func(f fixture, r *Repository, _ saved) {
			if result, err := r.Check(f.t.Context(), CheckOptions{Sample: 1}); err != nil || len(result.Problems) > 0 {
				f.t.Fatalf("%v, %+v", err, result)
			}
		},
	}
	for what, operation := range operations {
		t.Run(what, func(t *testing.T) {
			eachInterruption(t, func(f fixture, interrupted func(func()) *Repository) {
				old, recent := twoGenerations(f)
				operation(f, interrupted(func() { f.delete(old); f.prune(PruneOptions{}) }), recent)
			})
		})
	}
}

func TestTheBaseIsPrunedBeforeEachRequestOfABackup(t *testing.T) {
	eachInterruption(t, func(f fixture, interrupted func(func()) *Repository) {
		base := f.save("vm", newImage(tebibyte, 0, 1, 2, 3), saved{})
		r := interrupted(func() { f.delete(base); f.prune(PruneOptions{}) })
		s, err := save(f.t.Context(), r, "vm", newImage(tebibyte, 0, 3, 4, 5, 6, 7), base)
		f.ok(err)
		f.restores(s)
	})
}

func TestBackupsComeAndGoBeforeEachRequestOfAPrune(t *testing.T) {
	eachInterruption(t, func(f fixture, interrupted func(func()) *Repository) {
		s := f.save("vm", newImage(tebibyte, 0, 1), saved{})
		_, err := interrupted(func() {
			base := s
			s = f.save("vm", newImage(tebibyte, 0, 2), base)
			f.delete(base)
			if _, err := f.Prune(f.t.Context(), PruneOptions{}); !errors.Is(err, ErrBusy) {
				f.ok(err)
			}
		}).Prune(f.t.Context(), PruneOptions{})
		if !errors.Is(err, ErrBusy) {
			f.ok(err)
		}
		f.restores(s)
	})
}

// eachInterruption repeats a scenario, in which one host is interrupted before its first request,
// then before its second, and so on.
func eachInterruption(t *testing.T, scenario func(f fixture, interrupted func(by func()) *Repository)) {
	for request, reached := 1, true; reached; request++ {
		f := newFixture(t)
		reached = false
		scenario(f, func(by func()) *Repository {
			sent := make(chan int, 1)
			sent <- 0
			return f.through(func(_, _ string, send func() error) error {
				n := <-sent + 1
				defer func() { sent <- n }()
				if n == request {
					reached = true
					by()
				}
				return send()
			})
		})
	}
}

func TestAPruneIsKilledAtEachRequest(t *testing.T) {
	effort.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		for request := int64(1); ; request++ {
			f := newFixture(t)
			old := f.save("vm", newImage(tebibyte, firstBlocks(4)...), saved{})
			recent := f.save("vm", newImage(tebibyte, 1), old)
			f.delete(old)
			_, err := f.killedAt(request).Prune(t.Context(), PruneOptions{})
			f.restores(recent)
			f.isHealthy()
			time.Sleep(lockLifetime)
			f.prune(PruneOptions{})
			if f.restores(recent); f.packBytes() > 2*page {
				t.Errorf("request %d: %d bytes remain", request, f.packBytes())
			}
			if err == nil {
				return
			}
		}
	})
}

func TestADamagedRewriteDoesNotReplaceItsOriginal(t *testing.T) {
	f := newFixture(t)
	old, recent := twoGenerations(f)
	f.delete(old)
	locked := f.through(func(method, key string, send func() error) error {
		if method == "delete" && strings.HasSuffix(key, "/00000001") {
			return objects.ErrDenied
		}
		return send()
	})
	if result, err := locked.Prune(t.Context(), PruneOptions{}); err != nil || result.Locked != 1 {
		t.Fatalf("%v, %+v", err, result)
	}
	rewritten, _ := f.objects(packID{old.ID, 1}.key() + "-")
	f.alter(rewritten[0], flipFirst)
	f.prune(PruneOptions{})
	f.restores(recent)
}

// shortListing ends the listings of one directory after some objects, without an error.
type shortListing struct {
	objects.Store
	dir   string
	limit int
}

func (s shortListing) List(ctx context.Context, prefix string) iter.Seq2[objects.Info, error] {
	return func(yield func(objects.Info, error) bool) {
		n := 0
		for info, err := range s.Store.List(ctx, prefix) {
			if n++; prefix == s.dir && n > s.limit || !yield(info, err) {
				return
			}
		}
	}
}

func TestAnIncompleteListingDeletesNothing(t *testing.T) {
	f := newFixture(t)
	old, recent := twoGenerations(f)
	for _, broken := range []shortListing{{f.memory, backupsDir, 0}, {f.memory, backupsDir, 1}, {f.memory, runningDir, 0}, {f.memory, trashDir, 0}} {
		r := *f.Repository
		r.store = broken
		if _, err := r.Prune(t.Context(), PruneOptions{}); err == nil {
			t.Errorf("a prune accepted %d objects of %s", broken.limit, broken.dir)
		}
		if _, err := r.All(t.Context()); err == nil && broken.dir == backupsDir {
			t.Errorf("a listing of %d backups passed for complete", broken.limit)
		}
	}
	f.ok(f.memory.Delete(t.Context(), backupsDir+endName))
	_, err := f.Prune(t.Context(), PruneOptions{})
	f.fails(err, ErrDamaged)
	f.restores(old, recent)
}

func TestAFullStoreCanBePruned(t *testing.T) {
	f := newFixture(t)
	old, recent := twoGenerations(f)
	_, capacity := f.objects("")
	full := f.through(func(method, _ string, send func() error) error {
		if _, used := f.objects(""); method == "put" && used >= capacity {
			return objects.ErrFull
		}
		return send()
	})
	_, err := save(t.Context(), full, "vm", newImage(tebibyte, 50), recent)
	f.fails(err, objects.ErrFull)
	f.ok(full.Delete(t.Context(), old.Backup))
	if result, err := full.Prune(t.Context(), PruneOptions{}); err != nil || result.Freed < 7*page {
		t.Errorf("%v, %+v", err, result)
	}
	if reserve, _ := f.objects(reserveKey); len(reserve) != 1 {
		t.Error("the reserve was not written again")
	}
	f.restores(recent)
}

func TestAnOpenDeviceFollowsRepeatedRewrites(t *testing.T) {
	f := newFixture(t)
	f.packSize = defaultPackSize
	s := f.save("vm", newImage(tebibyte, firstBlocks(16)...), saved{})
	d := f.Device(f.save("kept", newImage(tebibyte, 0, 1, 2), saved{}).Backup)
	defer d.Close()
	for i, blocks := range []int64{9, 6, 3} {
		base := s
		s = f.save("vm", newImage(tebibyte, firstBlocks(blocks)...), base)
		if f.delete(base); f.prune(PruneOptions{}).RewrittenPacks != 1 {
			t.Fatal("the pack was not rewritten")
		}
		r := blocktest.Read(int64(i)*BlockSize, page)
		blocktest.Must(t, d, r)
		if string(r.Data) != string(s.image.bytes(r.Offset, page)) {
			t.Fatal(errWrongData)
		}
	}
}
