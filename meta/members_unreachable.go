package meta

import (
	"cmp"
	"time"

	"github.com/hashicorp/raft"

	"pstorage/meta/fsm"
)

// A firewall can block a leader's client port, or large packets, while Raft's heartbeats pass. The
// leader then stays in office, but no other host can renew its leases.
const (
	// unreachableAfter is how long no other voter must have reported before the leader hands over.
	// It exceeds presentInterval plus the time for which a voter's disk may hang.
	unreachableAfter = 6 * time.Second
	// maxUnreachablePause limits the time between two such handovers by one server. The pause grows
	// in case all hosts have the fault, and starts short in case this one is elected again.
	maxUnreachablePause = 5 * time.Minute
)

// unreachableHandover is the last handover by handOverIfUnreachable.
type unreachableHandover struct {
	at    time.Time
	pause time.Duration // until the next one
}

// reportPadding makes each report and its reply fill a packet. Small ones would keep passing on an
// existing connection while no client can open a new one.
var reportPadding = make([]byte, 1280)

// handOverIfUnreachable passes leadership on if the voters that keep this leader in office cannot
// call it.
func (m *membership) handOverIfUnreachable() {
	last, previous := m.began, cmp.Or(m.t.unreachable.Load(), &unreachableHandover{})
	for _, s := range m.t.node.Servers() {
		m.mu.Lock()
		if h := m.reports[fsm.MemberNumber(string(s.ID))]; h != nil && s.Suffrage == raft.Voter && h.at.After(last) {
			last = h.at
		}
		m.mu.Unlock()
	}
	if time.Since(last) < unreachableAfter || m.t.node.Voters() < 2 || time.Since(previous.at) < previous.pause {
		return
	}
	pause := unreachableAfter
	if time.Since(previous.at) < 2*maxUnreachablePause {
		pause = min(2*previous.pause, maxUnreachablePause)
	}
	m.t.unreachable.Store(&unreachableHandover{time.Now(), pause})
	m.t.stranded.yield(maxStranded) // so that no complaint calls it back while the fault lasts
	m.t.log.Warn("no other voter can reach this leader's client port; check the firewall and the MTU", "address", m.t.ClientAddr())
	// A transfer fails if a pending entry or a TLS handshake needs a large packet.
	if err := m.t.node.TransferLeadership(); err != nil && m.t.node.Leads() {
		m.t.log.Warn("leadership transfer failed; stepping down", "error", err)
		m.t.node.Resign()
	}
}
