package recovery

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
)

// viewer is a leader that calls a function in place of each view.
type viewer struct {
	Leader
	during func()
}

var errNoView = errors.New("no view")

func (v viewer) View(func(*fsm.View) error) error { v.during(); return errNoView }
func (viewer) Settings() config.Settings          { return config.Settings{} }

func engineWith(duringView func(*Engine)) (e *Engine) {
	l, log := viewer{during: func() { duringView(e) }}, slog.New(slog.DiscardHandler)
	return New(l, sessions.NewRegistry(viewer{during: func() {}}, log, func() {}), log)
}

func TestSearchesHoldNoLock(t *testing.T) {
	unlocked := 0
	e := engineWith(func(e *Engine) {
		if e.mu.TryLock() {
			unlocked++
			e.mu.Unlock()
		}
	})
	for i, step := range []func(context.Context) error{e.follow, e.resolve, e.plan, e.replaceLost, e.move} {
		if err := step(t.Context()); !errors.Is(err, errNoView) || unlocked != i+1 {
			t.Fatalf("step %d: %d views without the lock, %v", i, unlocked, err)
		}
	}
}

func TestASearchSkipsAChunkWhoseAttemptEndsDuringItsView(t *testing.T) {
	a := &attempt{key: fsm.ChunkKey{File: 1}, targets: []target{{server: 1}}}
	e := engineWith(func(e *Engine) { e.finish([]*attempt{a}, map[*attempt]int{a: 1}) })
	e.register(t.Context(), a)
	p := e.newPlanner()
	if _ = p.look(p.scan); p.active[a.key] != a || len(e.active) != 0 {
		t.Errorf("the search knows of %d attempts, and the engine of %d", len(p.active), len(e.active))
	}
}

func TestARemovalThatBeginsDuringASearchExcludesTheRebuild(t *testing.T) {
	e, keys := engineWith(nil), []fsm.ChunkKey{{File: 1}}
	a := &attempt{key: keys[0], targets: []target{{1, true}}}
	if e.beginRemoval(1, keys); e.register(t.Context(), a) {
		t.Error("a replica is rebuilt during its removal")
	}
	if e.endRemoval(1, keys); !e.register(t.Context(), a) || len(e.beginRemoval(1, keys)) > 0 {
		t.Error("the rebuild does not start, or does not exclude a removal")
	}
}
