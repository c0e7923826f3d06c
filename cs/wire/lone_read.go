package wire

import (
	"time"

	"pstorage/cs/wire/polling"
)

// loneReads lets the connection's goroutine wait for the cold read of a client that has one
// request in flight. That saves waking the read queue's thread.
type loneReads struct {
	backoff polling.Backoff // after a slow read, or one that has delayed another request
}

// serve does the read that has missed, if it is the client's only request.
func (l *loneReads) serve(sc *serverConn) error {
	g := &sc.reads
	if len(g.missed) != 1 || sc.habit.lone < loneEnough || len(sc.started.list) > 0 || sc.pool.Tired() || !sc.idle() || !l.backoff.Due() {
		return nil
	}
	j := sc.newJob(&g.missed[0], maxHeld, false)
	if j == nil {
		return nil
	}
	g.missed = g.missed[:0]
	defer j.finish() // after the check of the socket, which must not find the next request
	began := time.Now()
	if err := sc.pool.Enter(loneRead{j}); err != nil {
		return err
	}
	if time.Since(began) >= fastDiskTime || sc.intake.hasArrived() {
		l.backoff.Failed(maxNotStarted)
	} else {
		l.backoff.Succeeded()
	}
	return nil
}

// loneRead is the handoff.Section of a read.
type loneRead struct{ job *job }

func (r loneRead) Do() { r.job.execute() }

func (r loneRead) Relieved() { r.job.sc.lone.backoff.Failed(maxNotStarted) }
