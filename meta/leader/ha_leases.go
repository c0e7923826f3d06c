package leader

import (
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
)

// Times of nodes that serve in turn (R16). A node stops by itself NodeHold after it sent the last
// message that this leader has confirmed. That is longer than an election mostly takes. The rest of
// NodeLease is a margin for a node that is slow to stop.
const (
	NodeHold  = 3 * time.Second
	NodeLease = 3500 * time.Millisecond
	// heartbeatTimeout is how long nodes have to find a new leader, even if their leases are over.
	heartbeatTimeout = 1500 * time.Millisecond
)

// boundClient is a process whose leases on files end with the lease of its node (R1node).
type boundClient struct {
	node        string
	incarnation uint64
}

// nodeLeases knows until when nodes may serve. It is guarded by leases.mu: so a node's lease cannot
// be renewed between the check that it has expired and the mark that its files are being granted
// (R1taken).
type nodeLeases struct {
	until map[string]time.Time   // by node
	bound map[string]boundClient // by the client's id
	first time.Time              // for nodes that this leader has not heard

	forgetful bool // a test leaves out R16begin
}

// nodeDeadline is when others may take over from a node. l.mu is held.
func (l *leases) nodeDeadline(node string) time.Time {
	if t, ok := l.nodes.until[node]; ok || l.nodes.forgetful {
		return t
	}
	return l.nodes.first
}

// hearsOneNode reports whether exactly one node has renewed its lease with this leader in time.
func (l *leases) hearsOneNode() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	heard := 0
	for _, until := range l.nodes.until {
		if time.Until(until) > 0 {
			heard++
		}
	}
	return heard == 1
}

// firstNodeDeadline is when others may take over from a node that a leader has not heard. Earlier
// leaders have confirmed its lease only with a proof that they led (R16begin, R16voters).
func firstNodeDeadline(c Consensus, began time.Time) time.Time {
	p, ok := c.(interface{ LastProof() time.Time })
	if !ok {
		return began.Add(NodeLease)
	}
	return began.Add(max(heartbeatTimeout, p.LastProof().Add(NodeLease).Sub(began)))
}

// endOf is when a holder's lease on a file is over: when it has not been renewed, or with the lease
// of the holder's node. l.mu is held.
func (l *leases) endOf(file uint64, h *fsmpb.Holder) time.Time {
	end := l.deadline(file)
	if c, is := l.nodes.bound[string(h.GetId())]; is && c.incarnation == h.GetIncarnation() {
		if t := l.nodeDeadline(c.node); t.Before(end) {
			return t
		}
	}
	return end
}

func (l *leases) bind(nodes []*fsmpb.ServingNode) {
	bound := map[string]boundClient{}
	for _, n := range nodes {
		if a := n.GetAttendance(); len(a.GetClient()) > 0 {
			bound[string(a.Client)] = boundClient{n.Id, a.Incarnation}
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.nodes.bound = bound
}

// BindClients reads from the log which clients' leases end with those of their nodes. It has to be
// called after each change of that.
func (l *Leader) BindClients() {
	var nodes []*fsmpb.ServingNode
	if l.View(func(v *fsm.View) error { nodes = v.ServingNodes(); return nil }) == nil {
		l.leases.bind(nodes)
	}
}

// HearNode prolongs a node's lease. The caller confirms that to the node only after a proof that
// this server still leads (R16verify).
func (l *Leader) HearNode(node string) {
	l.leases.mu.Lock()
	defer l.leases.mu.Unlock()
	l.leases.nodes.until[node] = time.Now().Add(NodeLease)
}

// MachineSilent tells that a machine is most likely dead, as its target daemon is silent.
func (l *Leader) MachineSilent(name string) { l.sessions.MachineSilent(name) }

// NodeLeft returns how long a node may still serve, as far as this leader knows; 0: others may take
// over.
func (l *Leader) NodeLeft(node string) time.Duration {
	l.leases.mu.Lock()
	defer l.leases.mu.Unlock()
	return max(0, time.Until(l.leases.nodeDeadline(node)))
}
