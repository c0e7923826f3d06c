package leader

import (
	"sync"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/monitoring/health"
)

// Some figures take a visit of all open volumes, or of all chunks of a server that is down. In a
// small cluster, the request that needs them computes them. In a large one a goroutine does, and
// requests use its last survey without waiting. Small files are never visited.
const (
	// A cluster is large if it has more volumes, open files and quotas together, or more chunks.
	inlineVolumes = 1000
	inlineChunks  = 20_000
	// surveyInterval is the shortest pause between surveys. The pause is also surveyShare times as
	// long as the last survey took, which limits surveys to 5% of a core.
	surveyInterval = time.Second
	surveyShare    = 20
)

// survey is the state of volumes and chunks at one moment. It is not changed once it is published.
type survey struct {
	degraded   map[uint64]degradation
	total      degradation
	states     states
	conditions health.List
	holdings   []holding
	clients    uint64
}

// holding is a live lease.
type holding struct {
	file   uint64
	path   string
	holder *fsmpb.Holder
}

// surveys has the last survey of a large cluster.
type surveys struct {
	mu      sync.Mutex
	last    *survey // nil: none has ended
	due     time.Time
	running bool
}

// noSurvey stands in until the first survey of a large cluster has ended.
var noSurvey = &survey{conditions: health.List{{Code: "leader-changed", Severity: health.Unknown,
	What: "the metadata leader is checking the volumes. Their health will be known in a few seconds"}}}

// surveyed returns the last survey if the cluster is large, else nil. It starts the next one when
// that is due. Surveys begin at half the size, so that a growing cluster has one when it needs it.
func (l *Leader) surveyed(v *fsm.View) *survey {
	_, _, n := v.Totals()
	volumes := v.Count(fsm.Volumes) + v.Count(fsm.Held) + v.Count(fsm.Limited)
	s := &l.surveys
	s.mu.Lock()
	defer s.mu.Unlock()
	if volumes <= inlineVolumes/2 && n.Chunks <= inlineChunks/2 {
		s.last, s.due = nil, time.Time{}
		return nil
	}
	if !s.running && !time.Now().Before(s.due) {
		s.running = true
		go l.runSurvey()
	}
	switch {
	case volumes <= inlineVolumes && n.Chunks <= inlineChunks:
		return nil
	case s.last == nil:
		return noSurvey
	}
	return s.last
}

func (l *Leader) runSurvey() {
	start, next := time.Now(), (*survey)(nil)
	err := l.View(func(v *fsm.View) error {
		next = l.surveyChunks(v)
		next.holdings, next.clients = l.findHoldings(v)
		l.judgeVolumes(v, next.degraded, func(c health.Condition) { next.conditions = append(next.conditions, c) })
		return nil
	})
	s := &l.surveys
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running, s.due = false, start.Add(max(surveyInterval, time.Since(start)*surveyShare))
	if err == nil { // else this leader is ending
		s.last = next
	}
}

// surveyChunks returns a survey of the chunks only.
func (l *Leader) surveyChunks(v *fsm.View) *survey {
	s := &survey{}
	s.degraded, s.states = l.countDegraded(v)
	for _, a := range s.degraded {
		s.total.add(a)
	}
	return s
}

// chunkCache has the last survey of a small cluster's chunks.
type chunkCache struct {
	mu    sync.Mutex
	last  *survey
	until time.Time
}

// forget makes the next caller count again.
func (c *chunkCache) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.until = time.Time{}
}

// chunkSurvey returns a recent survey that covers at least the chunks.
func (l *Leader) chunkSurvey(v *fsm.View) *survey {
	if s := l.surveyed(v); s != nil {
		return s
	}
	c := &l.degradedChunks
	c.mu.Lock()
	defer c.mu.Unlock()
	if !time.Now().Before(c.until) {
		c.last, c.until = l.surveyChunks(v), time.Now().Add(surveyInterval)
	}
	return c.last
}

// holdings returns the live leases, and the number of clients that have them.
func (l *Leader) holdings(v *fsm.View) (all []holding, clients uint64) {
	if s := l.surveyed(v); s != nil {
		return s.holdings, s.clients
	}
	return l.findHoldings(v)
}

func (l *Leader) findHoldings(v *fsm.View) (all []holding, clients uint64) {
	seen := map[string]bool{}
	v.Each(fsm.Held, func(id uint64, n *fsmpb.Node) bool {
		if !l.LeaseOver(id, n) && !n.Copying {
			all, seen[string(n.Holder.Id)] = append(all, holding{id, v.Path(id), n.Holder}), true
		}
		return true
	})
	return all, uint64(len(seen))
}
