package repo

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/itest/harness/effort"
)

var seeds = flag.Uint64("seeds", 8, "number of seeds of the property test")

// world runs hosts that write, back up, delete, prune, restore and crash at the same time. Random
// delays in virtual time interleave their requests.
type world struct {
	fixture
	grace time.Duration

	mu      sync.Mutex
	random  *rand.Rand
	backups []saved          // those that are known to be complete
	deleted map[ID]time.Time // when the deletion began
}

func TestConcurrentHostsMatchTheModel(t *testing.T) {
	effort.Slow(t)
	for seed := range *seeds {
		if seed == 2 && effort.Short(t) {
			break
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := &world{fixture: newFixture(t), grace: time.Duration(seed%2) * DefaultGrace, random: rand.New(rand.NewPCG(seed, 1)),
					deleted: map[ID]time.Time{}}
				var hosts sync.WaitGroup
				for _, step := range []func(){w.writer("a"), w.writer("a"), w.writer("b"), w.deleteOne, w.deleteOne, w.pruneOnce, w.pruneOnce, w.restoreOne} {
					hosts.Go(func() {
						for range 12 {
							w.pause(lockLifetime)
							step()
						}
					})
				}
				hosts.Wait()
				w.verify()
			})
		})
	}
}

func (w *world) intN(n int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.random.IntN(n)
}

// pause sleeps for up to the given time, and mostly for much less.
func (w *world) pause(longest time.Duration) {
	time.Sleep(time.Duration(w.intN(int(longest))) >> w.intN(6))
}

// host returns a slow process, which is killed in one of four cases.
func (w *world) host() *Repository {
	r := w.Repository
	if w.intN(4) == 0 {
		r = w.killedAt(int64(1 + w.intN(30)))
	}
	slow, stalls := *r, w.intN(4) == 0
	slow.store = hookedStore{r.store, func(_, _ string, send func() error) error {
		if w.pause(time.Second); stalls && w.intN(8) == 0 {
			w.pause(lockTimeout / 4)
		}
		defer w.pause(time.Second)
		return send()
	}}
	return &slow
}

func (w *world) expect(what string, err error, allowed ...error) {
	if err != nil && !slices.ContainsFunc(append(allowed, errKilled), func(e error) bool { return errors.Is(err, e) }) {
		w.t.Errorf("%s: %v", what, err)
	}
}

// writer returns a step that changes a volume and backs it up. Few distinct seeds and pages make
// blocks and patches reappear, also in other volumes.
func (w *world) writer(volume string) func() {
	blocks := []int64{0, 1, 2, 3, fanout, span(2)}
	m := newImage(2*tebibyte).filled(5, 2, fanout)
	var base saved
	return func() {
		for range 1 + w.intN(4) {
			m = m.with(blocks[w.intN(len(blocks))]*pagesPerBlock+int64(w.intN(2)*w.intN(3)), uint64(w.intN(12)))
		}
		if w.intN(5) == 0 {
			base = saved{}
		}
		s, err := save(w.t.Context(), w.host(), volume, m, base)
		if w.expect("backup", err); err == nil {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.backups, base = append(w.backups, s), s
		}
	}
}

// pick returns a random backup that has not been deleted, and optionally notes its deletion.
func (w *world) pick(deleting bool) (s saved, found bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.backups) == 0 {
		return s, false
	}
	i := w.random.IntN(len(w.backups))
	if s = w.backups[i]; deleting {
		w.backups, w.deleted[s.ID] = slices.Delete(w.backups, i, i+1), time.Now()
	}
	return s, true
}

func (w *world) deleteOne() {
	if s, found := w.pick(true); found {
		w.expect("delete", w.host().Delete(w.t.Context(), s.Backup))
	}
}

func (w *world) pruneOnce() {
	_, err := w.host().Prune(w.t.Context(), PruneOptions{Grace: w.grace})
	w.expect("prune", err, ErrBusy, context.DeadlineExceeded)
}

func (w *world) restoreOne() {
	s, found := w.pick(false)
	if !found {
		return
	}
	err := restore(w.t.Context(), w.host(), s)
	w.mu.Lock()
	defer w.mu.Unlock()
	if since, deleted := w.deleted[s.ID]; deleted && time.Since(since) >= w.grace {
		w.expect("restore of a pruned backup", err, ErrNoBackup, ErrDamaged)
	} else {
		w.expect("restore", err)
	}
}

// verify checks that every backup is intact, and that all space is freed when they are deleted.
func (w *world) verify() {
	w.restores(w.backups...)
	w.isHealthy()
	time.Sleep(abandonAfter)
	w.prune(PruneOptions{})
	w.restores(w.backups...)
	all, err := w.All(w.t.Context())
	w.ok(err)
	for _, b := range all {
		w.delete(saved{Backup: b})
	}
	time.Sleep(abandonedGrace)
	w.prune(PruneOptions{})
	if keys, _ := w.objects(""); !slices.Equal(keys, []string{configKey, configCopyKey, reserveKey}) {
		w.t.Errorf("objects remain: %v", keys)
	}
}
