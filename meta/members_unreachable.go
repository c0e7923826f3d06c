package meta

import (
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
	// unreachablePause is the least time between two such handovers by one server, in case all hosts
	// have the fault.
	unreachablePause = 5 * time.Minute
)

// reportPadding makes each report and its reply fill a packet. Small ones would keep passing on an
// existing connection while no client can open a new one.
var reportPadding = make([]byte, 1280)

// handOverIfUnreachable passes leadership on if the voters that keep this leader in office cannot
// call it.
func (m *membership) handOverIfUnreachable() {
	last, paused := m.began, m.t.unreachableAt.Load()
	for _, s := range m.t.node.Servers() {
		m.mu.Lock()
		if h := m.reports[fsm.MemberNumber(string(s.ID))]; h != nil && s.Suffrage == raft.Voter && h.at.After(last) {
			last = h.at
		}
		m.mu.Unlock()
	}
	if time.Since(last) < unreachableAfter || m.t.node.Voters() < 2 || paused != nil && time.Since(*paused) < unreachablePause {
		return
	}
	m.t.unreachableAt.Store(new(time.Now()))
	m.t.log.Warn("no other voter can reach this leader's client port; check the firewall and the MTU", "address", m.t.ClientAddr())
	// A transfer fails if a pending entry or a TLS handshake needs a large packet.
	if err := m.t.node.TransferLeadership(); err != nil && m.t.node.Leads() {
		m.t.log.Warn("leadership transfer failed; stepping down", "error", err)
		m.t.node.Resign()
	}
}
