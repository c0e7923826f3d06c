package meta

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/health"
)

const (
	// lagTime is how long a metadata server may lack a committed entry, or hear nothing from the
	// leader.
	lagTime = 3 * time.Second
	// catchUpTimeout is how long it may lag after its start: Raft tries it again only after a pause
	// that has grown while it was away.
	catchUpTimeout = 30 * time.Second
	// maxMarks bounds what is remembered of a server that lags.
	maxMarks = 64
)

// lag knows since when a metadata server lacks entries of the log.
type lag struct {
	marks   []commitMark  // that it has not reached, the oldest first
	silence time.Duration // for so long it had heard nothing from the leader at its last report
}

// commitMark says how far the log was committed at some time.
type commitMark struct {
	index uint64
	at    time.Time
}

// note takes a server's report.
func (l *lag) note(applied, committed uint64, silence time.Duration) {
	l.silence = silence
	if len(l.marks) < maxMarks {
		l.marks = append(l.marks, commitMark{committed, time.Now()})
	}
	l.marks = slices.DeleteFunc(l.marks, func(m commitMark) bool { return m.index <= applied })
}

// length returns for how long the server had lagged when it reported.
func (l *lag) length(reported time.Time) time.Duration {
	if len(l.marks) == 0 {
		return l.silence
	}
	return max(l.silence, reported.Sub(l.marks[0].at))
}

// lagging is a health.Source: the metadata servers that run, and do not keep up with the log.
func (m *membership) lagging(_ *fsm.View, add func(health.Condition)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, h := range m.reports {
		length := h.lag.length(h.at)
		if time.Since(h.at) > upFor || length < lagTime || h.load.GetUptimeSeconds() < uint64(catchUpTimeout.Seconds()) {
			continue
		}
		c := health.Condition{Code: catalog.MetadataServerLagging, Kind: health.MetadataServer,
			Object: strconv.FormatUint(id, 10), Since: h.at.Add(-length),
			What: fmt.Sprintf("{is|are} %d log entries behind the leader, which puts the quorum at risk", h.behind)}
		if h.lag.silence >= lagTime {
			c.What = fmt.Sprintf("{is|are} running but not receiving commits from the leader at %s", h.from)
			c.Advice = "check firewalls and routes from the leader to that address and port"
		}
		add(c)
	}
}

// silence returns for how long this server has heard nothing from a leader by Raft; 0: it never
// has.
func (s *Server) silence() time.Duration {
	if last := s.node.LastContact(); !last.IsZero() {
		return time.Since(last)
	}
	return 0
}
