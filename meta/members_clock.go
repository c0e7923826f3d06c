package meta

import (
	"time"

	"github.com/hashicorp/raft"

	"pstorage/meta/fsm"
)

const (
	// maxClockOffset is the difference between two clocks that certificates tolerate.
	maxClockOffset = 24 * time.Hour
	// wrongDatePause is the least time between two handovers by one server because of its date. An
	// attempt can delay changes, even if it fails.
	wrongDatePause = time.Minute
)

// handOverIfDateIsWrong passes leadership on after this server's clock has jumped. The dates of
// certificates are checked only in handshakes, so it would keep its quorum while it refuses every
// host that connects.
func (m *membership) handOverIfDateIsWrong() {
	to, offset := m.voterWithCorrectDate(m.t.node.Servers())
	if last := m.t.wrongDateAt.Load(); to == "" || last != nil && time.Since(*last) < wrongDatePause {
		return
	}
	m.t.wrongDateAt.Store(new(time.Now()))
	m.t.log.Warn("transferring leadership because this host's date differs from the quorum's; check it with timedatectl",
		"to", to, "offset", -offset.Round(time.Second))
	if err := m.t.node.TransferLeadershipTo(to); err != nil {
		m.t.log.Warn("leadership transfer failed", "error", err)
	}
}

// voterWithCorrectDate returns a voter whose date is far from the leader's, or "". A quorum must
// agree with it, because the next leader may be unable to connect to this one.
func (m *membership) voterWithCorrectDate(servers []raft.Server) (raft.ServerID, time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	voters, offsets := 0, map[raft.ServerID]time.Duration{}
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		h := m.reports[fsm.MemberNumber(string(s.ID))]
		if h != nil && time.Since(h.at) <= upFor && h.clockOffset.Abs() > maxClockOffset {
			offsets[s.ID] = h.clockOffset
		}
	}
	for _, s := range servers {
		offset, differs := offsets[s.ID]
		agreeing := 0
		for _, other := range offsets {
			if (other - offset).Abs() <= maxClockOffset {
				agreeing++
			}
		}
		if differs && agreeing > voters/2 {
			return s.ID, offset
		}
	}
	return "", 0
}
