package wire

import (
	"slices"
	"sync"
	"time"

	"pstorage/cs/storeapi"
)

// commitGroup is a set of durable writes that share their syncs.
type commitGroup struct {
	sc      *serverConn
	began   time.Duration // since Server.born
	jobs    []*job
	written []storeapi.Written // for each job that was applied
}

var groupPool = sync.Pool{New: func() any { return new(commitGroup) }}

func newGroup(sc *serverConn) *commitGroup {
	g := groupPool.Get().(*commitGroup)
	g.sc, g.began = sc, time.Since(sc.srv.born)
	return g
}

// commit applies the writes, and answers those that the journal makes durable. Once a volume's
// writes turn out to be slow, each of them gets its own worker.
func (g *commitGroup) commit() {
	s := g.sc.srv
	g.jobs = slices.DeleteFunc(g.jobs, func(j *job) bool {
		if file := j.req.chunk.File; !s.pace.slow(file) {
			g.sc.commits.applying.Store(file)
			g.apply(j)
			g.sc.commits.applying.CompareAndSwap(file, 0)
			return false
		}
		slow := newGroup(g.sc)
		slow.jobs = append(slow.jobs, j)
		s.workers.submit(j.req.lane(), slow)
		return true
	})
	if len(g.jobs) > 0 && !g.sc.ended.Load() {
		s.groupSyncer.SyncJournal(g.written)
		g.delegateRest()
	}
	g.finish()
}

// apply executes the next write without its sync, unless the session has ended.
func (g *commitGroup) apply(j *job) {
	s, r, err := g.sc.srv, j.req, errOver
	if r.flags &^= FlagSync; !g.sc.ended.Load() {
		began := time.Since(s.born)
		err = j.w.apply(g.sc, &r, j.payload, nil)
		s.pace.observe(r.chunk.File, r.length, time.Since(s.born)-began)
	}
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
	for _, j := range g.jobs[len(g.written):] {
		g.apply(j)
	}
	if !g.sc.ended.Load() {
		g.sc.srv.groupSyncer.SyncGroup(g.written)
	}
	g.finish()
}

// finish sends the replies, unless the session has ended, and releases the group.
func (g *commitGroup) finish() {
	if s := g.sc.srv; len(g.jobs) > 0 && !g.sc.ended.Load() {
		for i, j := range g.jobs {
			j.w.answer(g.sc, &j.req, g.written[i].Err)
		}
		s.stats.measured(OpWrite, time.Since(s.born)-g.began, len(g.jobs))
	}
	g.sc.finishJobs(g.jobs...)
	clear(g.jobs)
	*g = commitGroup{jobs: g.jobs[:0], written: g.written[:0]}
	groupPool.Put(g)
}
