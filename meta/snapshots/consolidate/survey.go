package consolidate

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/snapshots/liveness"
)

const (
	// surveyInterval is how often the surveyor checks for levels that are due.
	surveyInterval = 5 * time.Second
	// A level whose readers may have changed is measured again after minRemeasure, plus a second for
	// each remeasureBytes of its data, or after maxRemeasure.
	minRemeasure   = 15 * time.Second
	maxRemeasure   = time.Hour
	remeasureBytes = 256 << 20
	// restFactor is how many times as long as a measurement the pause after it is, up to maxRest.
	restFactor = 10
	maxRest    = 10 * time.Second
	// maxCopiedPerFreed limits the cost of compactions. A level is compacted when a quarter is dead,
	// so all its compactions together copy at most three times its data.
	maxCopiedPerFreed = 3
)

// surveyor estimates how much of each deleted snapshot is dead. It reads volumes while they are
// written, so its results only decide which levels are measured exactly.
type surveyor struct {
	leader Leader
	log    *slog.Logger
	found  func()
	// The identity of its client, which is a new incarnation for each measurement.
	id          uuid.UUID
	incarnation uint64

	mu        sync.Mutex
	estimates map[string]estimate // by snapshot ID
}

type estimate struct {
	liveness.Usage
	readers string // their state when they were measured; empty: they may have changed since
	due     time.Time
}

func (e estimate) worthwhile() bool {
	return e.Dead > 0 && !e.Damaged && e.Live <= maxCopiedPerFreed*e.Dead
}

func (s *surveyor) run(ctx context.Context) {
	for retry.Wait(ctx.Done(), surveyInterval) {
		var ids [][]byte
		if s.leader.View(func(v *fsm.View) error { ids = v.Compactable(); return nil }) != nil {
			continue
		}
		s.keepOnly(ids)
		for _, id := range ids {
			began := time.Now()
			if s.update(ctx, id) && !retry.Wait(ctx.Done(), min(restFactor*time.Since(began), maxRest)) {
				return
			}
		}
	}
}

func (s *surveyor) keepOnly(ids [][]byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	kept := make(map[string]estimate, len(ids))
	for _, id := range ids {
		kept[string(id)] = s.estimates[string(id)]
	}
	s.estimates = kept
}

func (s *surveyor) estimateOf(id []byte) estimate {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.estimates[string(id)]
}

// update measures a level if it is due and may have changed.
func (s *surveyor) update(ctx context.Context, id []byte) (measured bool) {
	e := s.estimateOf(id)
	if time.Now().Before(e.due) {
		return false
	}
	c, err := planCompaction(s.leader, id)
	if err != nil || e.readers != "" && e.readers == stateOfReaders(c) {
		return false
	}
	s.incarnation++
	if m, err := s.leader.Measure(ctx, &metapb.Client{Id: s.id[:], Incarnation: s.incarnation}, c.Query); err == nil {
		e.Usage, e.readers = m.Usage, stateOfReaders(c)
	} else {
		s.log.Debug("cannot measure a deleted snapshot", "file", c.Query.File, "error", err)
	}
	e.due = time.Now().Add(min(minRemeasure+time.Duration((e.Live+e.Dead)/remeasureBytes)*time.Second, maxRemeasure))
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.estimates[string(id)] = e; e.worthwhile() {
		s.found()
	}
	return true
}

// stateOfReaders returns a text that changes with the readers' data, or none if one is open.
func stateOfReaders(c *fsm.Compaction) string {
	state := fmt.Sprint(c.Query.Readers)
	for _, f := range c.Heads {
		if !f.Node.Clean {
			return ""
		}
		state += fmt.Sprint(" ", f.Node.Epoch)
	}
	return state
}

// compactions returns the worthwhile ones, those that need the least space first.
func (s *surveyor) compactions(v *fsm.View) (list []*fsm.Copy) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(s.estimates)) {
		if e := s.estimates[id]; e.worthwhile() {
			if c := v.Compaction([]byte(id)); c != nil {
				c.Copy.Bytes = e.Live
				list = append(list, c.Copy)
			}
		}
	}
	slices.SortStableFunc(list, func(a, b *fsm.Copy) int { return cmp.Compare(a.Bytes, b.Bytes) })
	return list
}
