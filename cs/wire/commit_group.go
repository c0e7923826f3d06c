package wire

import (
	"slices"
	"sync"
	"time"

	"pstorage/cs/storeapi"
	"pstorage/cs/wire/handoff"
)

// commitGroup is a set of durable writes that share their syncs.
type commitGroup struct {
	sc    *serverConn
	began time.Duration // since Server.born

	mu      sync.Mutex // guards the fields below until applied is set
	applied bool
	jobs    []*job
	written []storeapi.Written // for each job that was applied
}

var groupPool = sync.Pool{New: func() any { return new(commitGroup) }}

func newGroup(sc *serverConn) *commitGroup {
	g := groupPool.Get().(*commitGroup)
	g.sc, g.began = sc, time.Since(sc.srv.born)
	return g
}

// commit commits the group in a blocking section of the team, and releases it.
func (g *commitGroup) commit(team *handoff.Team) error {
	defer g.release()
	return team.Enter(g)
}

// Do implements handoff.Section. It applies the writes, and answers those that the journal makes
// durable.
func (g *commitGroup) Do() {
	for j := g.next(); j != nil; j = g.next() {
		g.apply(j)
	}
	if len(g.jobs) > 0 && !g.sc.ended.Load() {
		g.sc.srv.groupSyncer.SyncJournal(g.written)
		g.delegateRest()
	}
	g.finish()
}

// next returns the next write to apply, or nil. It delegates those of slow volumes.
func (g *commitGroup) next() *job {
	g.mu.Lock()
	defer g.mu.Unlock()
	for i := len(g.written); i < len(g.jobs); g.jobs = slices.Delete(g.jobs, i, i+1) {
		if j := g.jobs[i]; !g.sc.srv.pace.slow(j.req.chunk.File) {
			return j
		}
		g.delegate(i)
	}
	g.applied = true
	return nil
}

// Relieved implements handoff.Section. If a write has stalled, all others leave the group.
func (g *commitGroup) Relieved() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.applied || len(g.written) == len(g.jobs) {
		return
	}
	stalled := g.jobs[len(g.written)]
	g.sc.srv.pace.stalled(stalled.req.chunk.File)
	for i, j := range g.jobs {
		if j != stalled {
			g.delegate(i)
		}
	}
	g.jobs, g.written = append(g.jobs[:0], stalled), g.written[:0]
}

// delegate gives one write to a worker. The caller removes it from the group.
func (g *commitGroup) delegate(i int) {
	to := newGroup(g.sc)
	to.began, to.jobs = g.began, append(to.jobs, g.jobs[i])
	if i < len(g.written) {
		to.written = append(to.written, g.written[i])
	}
	g.sc.srv.workers.submit(g.jobs[i].req.lane(), to)
}

// apply executes the next write without its sync, unless the session has ended.
func (g *commitGroup) apply(j *job) {
	s, r, err := g.sc.srv, j.req, errOver
	if r.flags &^= FlagSync; !g.sc.ended.Load() {
		began := time.Since(s.born)
		err = j.w.apply(g.sc, &r, j.payload, nil)
		s.pace.observe(r.chunk.File, r.length, time.Since(s.born)-began)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.written = append(g.written, storeapi.Written{ID: r.chunk, Access: r.access(), Err: err})
}

// delegateRest moves the writes that need a sync of their files to workers, as one group for each
// volume. Such a sync can take long, and must not delay other volumes.
func (g *commitGroup) delegateRest() {
	var rest []*commitGroup
	jobs, written := g.jobs, g.written
	g.jobs, g.written = jobs[:0], written[:0]
	for i, w := range written {
		to := g
		if !w.Durable && w.Err == nil {
			k := slices.IndexFunc(rest, func(other *commitGroup) bool { return other.written[0].ID.File == w.ID.File })
			if k < 0 {
				k, rest = len(rest), append(rest, newGroup(g.sc))
			}
			to = rest[k]
		}
		to.began, to.jobs, to.written = g.began, append(to.jobs, jobs[i]), append(to.written, w)
	}
	for _, to := range rest {
		g.sc.srv.workers.submit(to.jobs[0].req.lane(), to)
	}
}

// run implements task for a group that was delegated.
func (g *commitGroup) run() {
	defer g.release()
	for _, j := range g.jobs[len(g.written):] {
		g.apply(j)
	}
	if !g.sc.ended.Load() {
		g.sc.srv.groupSyncer.SyncGroup(g.written)
	}
	g.finish()
}

// finish sends the replies, unless the session has ended.
func (g *commitGroup) finish() {
	if s := g.sc.srv; len(g.jobs) > 0 && !g.sc.ended.Load() {
		for i, j := range g.jobs {
			j.w.answer(g.sc, &j.req, g.written[i].Err)
		}
		s.stats.measured(OpWrite, time.Since(s.born)-g.began, len(g.jobs))
	}
	g.sc.finishJobs(g.jobs...)
}

func (g *commitGroup) release() {
	clear(g.jobs)
	*g = commitGroup{jobs: g.jobs[:0], written: g.written[:0]}
	groupPool.Put(g)
}
