package consensus

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// catchUpTime is how long a follower may take for the entries after a snapshot, in addition to
	// the time that the snapshot took.
	catchUpTime = 10 * time.Minute
	// maxRetained bounds the entries that are kept for followers, so that they cannot fill the
	// disk.
	maxRetained = 1 << 18
)

// retention postpones log compaction while a follower catches up from a snapshot. Raft keeps only
// trailingLogs entries, so a slow follower would need one snapshot after another.
type retention struct {
	mu      sync.Mutex
	sending int
	until   time.Time
}

// begin is called before a snapshot is sent, and its result afterward.
func (r *retention) begin() (end func(installed bool)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sending++
	began := time.Now()
	return func(installed bool) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.sending--
		if until := time.Now().Add(time.Since(began) + catchUpTime); installed && until.After(r.until) {
			r.until = until
		}
	}
}

// isSending reports whether a snapshot is being sent.
func (r *retention) isSending() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sending > 0
}

func (r *retention) holds() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sending > 0 || time.Now().Before(r.until)
}

// retainedLog is a log that obeys a retention.
type retainedLog struct {
	raft.LogStore
	retention *retention
}

// DeleteRange implements raft.LogStore. A range that includes the last entry is a conflict with the
// leader's log, and is always deleted. Raft repeats a compaction after its next snapshot.
func (l retainedLog) DeleteRange(from, to uint64) error {
	last, err := l.LastIndex()
	if err != nil || to < last && to-from < maxRetained && l.retention.holds() {
		return err
	}
	return l.LogStore.DeleteRange(from, to)
}
