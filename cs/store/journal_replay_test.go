package store

import (
	"context"
	"errors"
	"testing"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
	"pstorage/itest/harness/effort"
)

// unreplayed is a store that was killed with all writes in its journal, and the expected content of
// each chunk.
func unreplayed(t *testing.T, seed uint64, power bool) (*disktest.Mem, map[chunk.ID][]byte) {
	t.Helper()
	m := disktest.NewMem(seed)
	must(t, Create(m, "cs"))
	must(t, AddJournal(m, "cs", "ssd", journalSize))
	s := opened(t, m, "cs", Options{})
	want := map[chunk.ID][]byte{idA: make([]byte, 16*bs), idB: make([]byte, 16*bs)}
	prepared(t, s, idA, idB)
	for i := range uint64(24) { // less than half of the journal: there is no checkpoint
		id, block := []chunk.ID{idA, idB}[i%2], uint32(i*5%16)
		if i%7 == 6 {
			must(t, s.Zero(id, access, block*bs, bs, false))
			clear(want[id][block*bs:][:bs])
			continue
		}
		must(t, write(s, id, access, block*bs, pattern(i, bs)))
		copy(want[id][block*bs:], pattern(i, bs))
	}
	must(t, s.Flush(7, 1))
	m.Restart(power)
	_ = s.Close()
	return m, want
}

// wantReplayed opens the store and compares the content.
func wantReplayed(t *testing.T, m *disktest.Mem, want map[chunk.ID][]byte) {
	t.Helper()
	s := opened(t, m, "cs", Options{replayBatch: 4})
	for id, data := range want {
		must(t, s.ClearUnverified(id, 1, 0, false, nobody))
		wantBytes(t, s, id, access, 0, data)
	}
	must(t, s.Close())
}

func TestAReplayCutOffAtAnyStepLosesNothing(t *testing.T) {
	effort.Sequential(t)
	for _, power := range []bool{false, true} {
		for step := 1; ; step++ {
			m, want := unreplayed(t, uint64(step), power)
			m.Dies(step)
			s, err := Open(m, "cs", Options{replayBatch: 4})
			m.Restart(power)
			if s != nil {
				_ = s.Close()
			}
			wantReplayed(t, m, want)
			if err == nil {
				break
			}
		}
	}
}

// TestWhatWasReplayedIsNotReplayedAgain: even if no start has enough time for the whole journal,
// the replay gets to the end.
func TestWhatWasReplayedIsNotReplayedAgain(t *testing.T) {
	m, _ := unreplayed(t, 1, true)
	before := m.Steps()
	must(t, opened(t, m, "cs", Options{replayBatch: 4}).Close())
	steps := m.Steps() - before
	m, want := unreplayed(t, 1, true)
	for start := 1; ; start++ {
		m.Dies(steps / 2)
		s, err := Open(m, "cs", Options{replayBatch: 4})
		if err == nil {
			m.Restart(true)
			_ = s.Close()
			break
		}
		m.Restart(true)
		if start == 10 {
			t.Fatalf("after %d starts the journal is not replayed: %v", start, err)
		}
	}
	wantReplayed(t, m, want)
}

func TestAReplayTellsHowFarItIsAndEndsWhenAsked(t *testing.T) {
	m, want := unreplayed(t, 1, false)
	told := 0
	_, err := Open(m, "cs", Options{replayBatch: 4, Replaying: func(done, total int64) error {
		if done > total {
			t.Errorf("%d bytes of %d", done, total)
		}
		if told++; told == 10 {
			return context.Canceled
		}
		return nil
	}})
	if !errors.Is(err, context.Canceled) || errors.Is(err, ErrJournal) {
		t.Errorf("ended by %v", err)
	}
	m.Restart(false)
	wantReplayed(t, m, want)
}

func TestBatchesOfAReplayTakeAsLongAsTheyShould(t *testing.T) {
	for _, c := range []struct {
		size int
		took time.Duration
		next int
	}{
		{1000, time.Second, 2000}, {1000, replayTime, 1000}, {1000, time.Minute, 500},
		{largestBatch, 0, largestBatch}, {leastBatch, time.Hour, leastBatch},
	} {
		if got := nextBatch(c.size, c.took); got != c.next {
			t.Errorf("after %d in %v: %d, want %d", c.size, c.took, got, c.next)
		}
	}
}
