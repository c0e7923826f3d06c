package files

import "sync"

// losses records that acknowledged writes to a file were lost. Like errseq_t in Linux, it lets
// every open File report a loss, whichever of them notices it first.
type losses struct {
	mu       sync.Mutex
	count    uint64
	last     error
	reported bool // some File has reported the last loss
}

// lossCursor is how many losses a File need not report. losses.mu guards it.
type lossCursor struct {
	sync   uint64 // Sync also reports an earlier loss that no File has reported
	commit uint64
}

func (l *losses) record(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.count++
	l.last, l.reported = err, false
}

// cursor returns the cursor of a File that is opened now.
func (l *losses) cursor() lossCursor {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.last != nil && !l.reported {
		return lossCursor{sync: l.count - 1, commit: l.count}
	}
	return lossCursor{sync: l.count, commit: l.count}
}

// forSync returns the loss that a Sync must report, once.
func (l *losses) forSync(c *lossCursor) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.sync == l.count {
		return nil
	}
	c.sync, c.commit, l.reported = l.count, l.count, true
	return l.last
}

// forCommit returns the loss that a Commit must report. It leaves the cursor alone: the kernel
// commits whenever a copy of a descriptor is closed, as by a child process that ignores the result.
func (l *losses) forCommit(c *lossCursor) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.commit == l.count {
		return nil
	}
	l.reported = true
	return l.last
}

// unreported reports whether the next File that is opened has a loss to report.
func (l *losses) unreported() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last != nil && !l.reported
}
