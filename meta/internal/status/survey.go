package status

import (
	"slices"
	"sync"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/chunks/sessions"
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
	// urgentShare replaces both after a server has changed.
	urgentShare = 2
)

// surveyor judges the chunks and volumes of a cluster.
type surveyor struct {
	leader         Leader
	sessions       *sessions.Registry
	waiting        *waiting
	degradedChunks chunkCache
	surveys        surveys
}

// survey is the state of volumes and chunks at one moment. It is not changed once it is published.
type survey struct {
	impaired   []uint32 // as of its start
	down       []uint32 // likewise
	degraded   map[uint64]Degradation
	total      Degradation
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
	mu       sync.Mutex
	last     *survey // nil: none has ended
	due      time.Time
	earliest time.Time // replaces due when a server has changed
	running  bool
}

// noSurvey stands in until the first survey of a large cluster has ended.
var noSurvey = &survey{conditions: health.List{{Code: catalog.LeaderChanged, Severity: health.Unknown,
	What: "the metadata leader is checking the volumes. Their health will be known in a few seconds"}}}

// surveyed returns the last survey if the cluster is large, else nil. It starts the next one when
// that is due. Surveys begin at half the size, so that a growing cluster has one when it needs it.
func (sv *surveyor) surveyed(v *fsm.View) *survey {
	_, _, n := v.Totals()
	volumes := v.Count(fsm.Volumes) + v.Count(fsm.Held) + v.Count(fsm.Limited)
	s := &sv.surveys
	s.mu.Lock()
	defer s.mu.Unlock()
	if volumes <= inlineVolumes/2 && n.Chunks <= inlineChunks/2 {
		s.last, s.due = nil, time.Time{}
		return nil
	}
	if !s.running && !time.Now().Before(s.due) {
		s.running = true
		go sv.runSurvey()
	}
	switch {
	case volumes <= inlineVolumes && n.Chunks <= inlineChunks:
		return nil
	case s.last == nil:
		return noSurvey
	}
	return s.last
}

func (sv *surveyor) runSurvey() {
	start, next := time.Now(), (*survey)(nil)
	err := sv.leader.View(func(v *fsm.View) error {
		next = sv.surveyChunks(v)
		next.holdings, next.clients = sv.findHoldings(v)
		sv.judgeVolumes(v, next.degraded, func(c health.Condition) { next.conditions = append(next.conditions, c) })
		return nil
	})
	s := &sv.surveys
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running, s.due = false, start.Add(max(surveyInterval, time.Since(start)*surveyShare))
	s.earliest = start.Add(time.Since(start) * urgentShare)
	if err == nil { // else this leader is ending
		s.last = next
	}
}

// surveyChunks returns a survey of the chunks only.
func (sv *surveyor) surveyChunks(v *fsm.View) *survey {
	s := &survey{impaired: sv.impaired(v), down: sv.down(v)}
	s.degraded, s.states = sv.countDegraded(v)
	for _, a := range s.degraded {
		s.total.add(a)
	}
	return s
}

// impaired returns the servers that have unusable replicas, but no condition of their own.
func (sv *surveyor) impaired(v *fsm.View) (ids []uint32) {
	for _, s := range v.Servers() {
		if session := sv.sessions.Get(s.Id); s.Dropped && v.Members(s.Id) > 0 || session != nil && session.UnsoundCount() > 0 {
			ids = append(ids, s.Id)
		}
	}
	return ids
}

// down returns the servers whose replicas a survey counts as offline.
func (sv *surveyor) down(v *fsm.View) (ids []uint32) {
	for _, s := range v.Servers() {
		if !s.Dropped && !sv.sessions.MayComeBack(s.Id) && sv.sessions.Get(s.Id) == nil {
			ids = append(ids, s.Id)
		}
	}
	return ids
}

// followServers shortens the pause after a survey if a server has failed or recovered since. The
// usual pause would keep a wrong status on display for minutes.
func (sv *surveyor) followServers(v *fsm.View, last *survey) {
	if slices.Equal(last.down, sv.down(v)) && slices.Equal(last.impaired, sv.impaired(v)) {
		return
	}
	s := &sv.surveys
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last == last {
		s.due = s.earliest
	}
}

// outdated reports whether a survey has found nothing wrong, but a server has been impaired since.
func (sv *surveyor) outdated(v *fsm.View, s *survey) bool {
	return s.total.degraded+s.total.lost == 0 && slices.ContainsFunc(sv.impaired(v), func(id uint32) bool { return !slices.Contains(s.impaired, id) })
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
func (sv *surveyor) chunkSurvey(v *fsm.View) *survey {
	if s := sv.surveyed(v); s != nil {
		return s
	}
	c := &sv.degradedChunks
	c.mu.Lock()
	defer c.mu.Unlock()
	if !time.Now().Before(c.until) || sv.outdated(v, c.last) {
		c.last, c.until = sv.surveyChunks(v), time.Now().Add(surveyInterval)
	}
	return c.last
}

// holdings returns the live leases, and the number of clients that have them.
func (sv *surveyor) holdings(v *fsm.View) (all []holding, clients uint64) {
	if s := sv.surveyed(v); s != nil {
		return s.holdings, s.clients
	}
	return sv.findHoldings(v)
}

func (sv *surveyor) findHoldings(v *fsm.View) (all []holding, clients uint64) {
	seen := map[string]bool{}
	v.Each(fsm.Held, func(id uint64, n *fsmpb.Node) bool {
		if !sv.leader.LeaseOver(id, n) && !n.Copying {
			all, seen[string(n.Holder.Id)] = append(all, holding{id, v.Path(id), n.Holder}), true
		}
		return true
	})
	return all, uint64(len(seen))
}
