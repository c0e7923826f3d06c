package repo

import (
	"context"
	"testing"
	"time"

	"pstorage/itest/harness/effort"
)

func (f fixture) pass(p Pass) CheckResult {
	f.t.Helper()
	result, err := f.Check(f.t.Context(), CheckOptions{Pass: &p})
	f.ok(err)
	return result
}

func TestAPassReadsEachPackOnce(t *testing.T) {
	effort.Slow(t)
	f := newFixture(t)
	f.packSize = page
	f.save("vm", newImage(tebibyte, firstBlocks(100)...), saved{})
	var result CheckResult
	read := 0
	for _, to := range []float64{0.25, 0.5, 0.1, 0.75, 9} { // the clock goes back once
		result = f.pass(Pass{From: result.Done, To: to})
		if read += result.PacksRead; result.PacksRead > result.Packs*2/3 {
			t.Errorf("up to %v: %d of %d packs at once", to, result.PacksRead, result.Packs)
		}
	}
	if read != result.Packs || result.Done != 1 || len(result.Intact) != 1 || time.Since(result.Intact[0].Stored).Abs() > time.Hour {
		t.Errorf("read %d packs: %+v", read, result)
	}
	if result = f.pass(Pass{MinBytes: 1 << 30}); result.Done != 1 || result.PacksRead != result.Packs {
		t.Errorf("a small repository: %+v", result)
	}
}

func TestAResumedPassKeepsTheDamageThatItHasFound(t *testing.T) {
	f := newFixture(t)
	f.packSize = page
	s := f.save("vm", newImage(tebibyte, firstBlocks(packsPerCheckpoint+9)...), saved{})
	first := packID{upload: s.ID}
	for n := range uint32(packsPerCheckpoint) {
		if id := (packID{s.ID, n}); id.position() < first.position() {
			first = id
		}
	}
	f.alter(first.key(), flipFirst)
	ctx, kill := context.WithCancel(t.Context())
	defer kill()
	var done float64
	_, err := f.Check(ctx, CheckOptions{Pass: &Pass{To: 1, Checkpoint: func(at float64) { done = at; kill() }}})
	f.fails(err, context.Canceled)
	result := f.pass(Pass{From: done, To: 1})
	if result.PacksRead != result.Packs-packsPerCheckpoint+1 || len(result.Damaged) != 1 || result.Done != 1 {
		t.Errorf("from %v: %+v", done, result)
	}
}
