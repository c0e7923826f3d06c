package recovery

import (
	"context"
	"maps"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
)

const (
	// takeOverInterval is how often recovery looks for files that were left unclean.
	takeOverInterval = 5 * time.Second
	// takeOverGrace is how long the last holder may take to come back after its lease has ended, if a
	// rebuild or a move waits for the file, or if its daemon has restarted. Otherwise it has
	// mds.wd.takeover_tout, so that a holder that was only cut off can continue as if nothing had
	// happened.
	takeOverGrace = 10 * time.Second
	// maxTakeOvers is how many files are taken over at a time, takeOverLimit how long one may take.
	maxTakeOvers  = 16
	takeOverLimit = 2 * time.Minute
	// firstRetry is the pause after a file could not be taken over. It is doubled each time, up to
	// lastRetry, or up to lastLook while the file is not ready.
	firstRetry = takeOverInterval
	lastLook   = 30 * time.Second
	lastRetry  = 5 * time.Minute
)

// abandoned is a file that is unclean and has no holder.
type abandoned struct {
	since time.Time     // when it was left, as far as this leader knows
	next  time.Time     // not before that time
	wait  time.Duration // the last pause
	busy  bool          // being taken over
}

func (a *abandoned) retry(limit time.Duration) {
	a.wait = retry.NextDelay(a.wait, firstRetry, limit)
	a.next = time.Now().Add(a.wait)
}

// succession takes over files that clients have left unclean (R7): until a client has fenced and
// reconciled such a file, none of its chunks can be rebuilt.
type succession struct {
	*Engine
	workload // a copy for the current search, which hides that of the engine

	files map[uint64]*abandoned
	queue []*fsm.File                // as the last search found them
	up    map[*sessions.Session]bool // at the last search
	busy  int
	ended chan ending
}

// ending is the result of one attempt.
type ending struct {
	file uint64
	err  error
}

func (e *Engine) takeOverLoop(ctx context.Context) {
	s := &succession{Engine: e, files: map[uint64]*abandoned{}, ended: make(chan ending, maxTakeOvers)}
	timer := time.NewTicker(takeOverInterval)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			s.endPauses()
			s.look(s.search)
		case end := <-s.ended:
			s.end(end)
		}
		if len(s.queue) > 0 && s.busy < maxTakeOvers {
			s.workload = s.copyWorkload()
			s.look(func(v *fsm.View) { s.begin(ctx, v) })
		}
	}
}

func (s *succession) look(scan func(*fsm.View)) {
	if err := s.leader.View(func(v *fsm.View) error { scan(v); return nil }); err != nil {
		s.log.Warn("recovery", "step", "scan for abandoned files", "error", err)
	}
}

// endPauses makes all files due if a server has returned, because they may have failed for lack of
// that server.
func (s *succession) endPauses() {
	before := s.up
	s.up = map[*sessions.Session]bool{}
	returned := false
	for _, session := range s.sessions.Up() {
		s.up[session] = true
		returned = returned || !before[session]
	}
	if returned {
		for _, a := range s.files {
			a.next = time.Time{}
		}
	}
}

// search queues the files that are due. Those that a rebuild or a move waits for come first.
func (s *succession) search(v *fsm.View) {
	gone := s.leader.Settings().TakeOverAfter
	left := maps.Clone(s.files)
	maps.DeleteFunc(left, func(_ uint64, a *abandoned) bool { return !a.busy })
	var first, rest []*fsm.File
	v.Each(fsm.Held, func(id uint64, n *fsmpb.Node) bool {
		a := s.note(id, n)
		if a == nil {
			return true
		}
		left[id] = a
		switch f := ripe(v, id, a); {
		case f == nil:
		case isWaitedFor(v, f):
			first = append(first, f)
		case time.Since(a.since) >= gone || s.hasEnded(f.Node.Holder):
			rest = append(rest, f)
		}
		return true
	})
	s.files, s.queue = left, append(first, rest...)
}

func (s *succession) hasEnded(h *fsmpb.Holder) bool {
	return s.leader.Daemons().Ended(h.GetId(), h.GetIncarnation(), h.GetHost())
}

// begin takes over as many queued files as it may. A file that is not ready is paused.
func (s *succession) begin(ctx context.Context, v *fsm.View) {
	for ; len(s.queue) > 0 && s.busy < maxTakeOvers; s.queue = s.queue[1:] {
		queued := s.queue[0]
		f, err := v.File(queued.ID)
		if err != nil || f.Node.Epoch != queued.Node.Epoch || s.note(f.ID, f.Node) == nil { // a client has had it since
			continue
		}
		a := s.files[f.ID]
		if !s.ready(v, f.ID, f.Node.Epoch) {
			a.retry(lastLook)
			continue
		}
		a.busy = true
		s.busy++
		s.log.Info("taking over an abandoned file", "file", f.ID, "path", f.Path, "epoch", f.Node.Epoch)
		s.work.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, takeOverLimit)
			defer cancel()
			s.ended <- ending{f.ID, s.leader.TakeOver(ctx, f)}
		})
	}
}

// note remembers since when a file has been abandoned; nil: it is not.
func (s *succession) note(id uint64, n *fsmpb.Node) *abandoned {
	a := s.files[id]
	if a != nil && a.busy {
		return a
	}
	if n.Directory || n.Clean || n.Epoch == 0 || !s.leader.LeaseOver(id, n) {
		return nil
	}
	if a == nil {
		a = &abandoned{since: time.Now()}
	}
	return a
}

// ripe returns the file if its grace and its pause are over, and a takeover has something to do.
func ripe(v *fsm.View, id uint64, a *abandoned) *fsm.File {
	if a.busy || time.Since(a.since) < takeOverGrace || time.Now().Before(a.next) {
		return nil
	}
	f, err := v.File(id)
	if err != nil || f.Counts.Chunks == 0 && !f.Node.Removed && f.Node.Holder == nil { // nothing to reconcile or to release
		return nil
	}
	return f
}

// isWaitedFor tells whether a rebuild or a move waits until a client has reconciled the file.
func isWaitedFor(v *fsm.View, f *fsm.File) bool {
	if v.Packs().Usage(f.ID).Stranded > 0 { // recover-packed needs the file closed cleanly
		return true
	}
	if f.Reconciled() {
		return false
	}
	waits := f.Counts.Degraded > 0
	for _, server := range v.Servers() {
		if server.Releasing || server.Dropped {
			v.FileReplicas(server.Id, f.ID, func(*fsm.Block) bool { waits = true; return false })
		}
	}
	return waits
}

// ready tells whether all replicas in sync of a file are up and sound, and no chunk of it is being
// rebuilt. Then taking the file over drops no replica and ends no rebuild. Servers that are down
// come back or are dropped (dropOffline), and unverified replicas are resolved (resolve). But a
// chunk without any sound replica may wait for that for ever, and none of its replicas can be
// dropped (R4lastgood). For the sake of the other chunks such a file is taken over, once.
func (s *succession) ready(v *fsm.View, id, epoch uint64) bool {
	ready, stuck, gain := true, false, false
	v.Chunks(id, 0, func(index uint32, c *fsm.Chunk) bool {
		k := fsm.ChunkKey{File: id, Index: index}
		sound := 0
		for _, server := range c.Insync {
			if s.sessions.Sound(server, k) {
				sound++
			}
		}
		stuck = stuck || sound == 0
		gain = gain || sound > 0 && !s.leader.ReconciledChunk(k, epoch)
		ready = len(c.Syncing) == 0 && s.active[k] == nil && !s.clearing[k] && (sound == 0 || sound == len(c.Insync))
		return ready
	})
	return ready && (gain || !stuck)
}

func (s *succession) end(end ending) {
	s.busy--
	a := s.files[end.file]
	if a == nil { // the file was removed
		return
	}
	a.busy = false
	if end.err != nil {
		s.metrics.takeOversFailed.Inc()
		s.log.Info("file takeover failed", "file", end.file, "error", end.err)
		a.retry(lastRetry)
		return
	}
	s.metrics.takenOver.Inc()
	s.log.Info("file taken over; its replicas are reconciled", "file", end.file)
	s.Kick()
}
