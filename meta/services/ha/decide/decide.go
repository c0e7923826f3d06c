// Package decide says which node is to serve what, given what the leading metadata server knows.
//
// # DESIGN
//
// Decide is a function: it has no clock, no random numbers and no memory. Invariants:
//
//   - Nothing leaves a node where it works, except when an administrator drains the node, or
//     its daemon keeps dying. So nothing moves back by itself when a node returns.
//   - A resource goes only to a node that is alive and not drained, that may have it, and that has
//     a link to one of its networks. The node with the most of them is preferred.
//   - A resource leaves a node that is cut off from a network only for one that has more. If nobody
//     answers any node there, the network itself is down, or does not let nodes reach each other.
//     Such a fault never helps to break a resource, because the resource cannot be its cause.
//   - Stalled I/O moves a resource only to a node that is known to reach more chunk servers,
//     including one that the I/O waits for. It never breaks a resource.
//   - Only a resource's own failures break it. A broken one is still retried, and fails over like
//     any other. A limit on moves only slows them down.
//   - What a host had before it joined stays there: its own addresses never move.
//   - Most nodes that fall silent together are more likely cut off from the leader than dead. The
//     leader waits then, for a while.
package decide

import (
	"cmp"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// Mode says which of several nodes is taken.
type Mode string

// Modes.
const (
	RoundRobin  Mode = "round-robin"  // one after the other
	Spare       Mode = "spare"        // one that serves nothing, if there is one
	LeastLoaded Mode = "least-loaded" // the one with the smallest share of all resources and their I/O
)

const (
	// togetherTime is how far apart nodes may fall silent that seem to be cut off together.
	togetherTime = 5 * time.Second
	// patience is how long the leader waits for such nodes.
	patience = 15 * time.Second
	// maxRestarts is after how many recent restarts a node's daemon counts as unstable.
	maxRestarts = 3
	// movePause is how long a resource that has moved too often stays before it seeks a better node.
	movePause = 30 * time.Second
)

// Life tells whether a node is alive.
type Life int

// A node whose lease may still be live is neither dead nor of use.
const (
	Dead Life = iota
	Perhaps
	Alive
)

// Node is a node that has joined.
type Node struct {
	ID, Name string
	Life     Life
	Silent   time.Duration // since it was last heard
	Drained  bool
	Priority int32
	Roles    []string       // which it takes; none: all
	Networks []netip.Prefix // in which it has an interface with a carrier
	Isolated []netip.Prefix // those of them in which nobody answers it
	Changing bool           // these have changed so recently that other nodes may not have told the same yet
	Reached  []string       // the probed chunk servers that steadily answer it
	Missed   []string       // those that steadily do not
	Own      []netip.Addr
	Restarts int    // of its daemon, lately
	Requests uint64 // of clients, per second
	Bytes    uint64

	Unapproved bool // it must not learn CHAP secrets
}

// Resource is what a node serves.
type Resource struct {
	Name, Role string
	Node       string   // where it is; empty: nowhere
	Nodes      []string // where it may be, by identity or name; none: anywhere
	Priority   int32
	Addresses  []netip.Addr
	Stopped    bool
	Broken     bool
	Stalled    bool          // its I/O is blocked
	Awaited    []string      // by these chunk servers; none: not known
	HasSecrets bool          // its node learns CHAP secrets
	Failure    string        // why it does not work where it is; empty: it does, or that is not known
	Unfit      []string      // nodes that it left lately because it did not work there, oldest first
	Moves      int           // how often it moved lately, for that reason or for a network fault
	Stayed     time.Duration // since its last move
	Restarts   int           // of its node's daemon, lately and since it came there

	// Fixed has, by node, the addresses of a target that spans hosts. No other node can serve it.
	Fixed map[string][]netip.Addr
	// WantedOn has the nodes that its initiators reach, if none of them reaches its node.
	WantedOn []string
	// MissingPaths has, by node, the initiators of a target that spans hosts that are logged in only
	// to other nodes. A node that has yet to report has no entry.
	MissingPaths map[string][]string
}

// Kind is why something is decided.
type Kind int

// Kinds.
const (
	Lost     Kind = iota // its node is dead
	Unfit                // it does not work on its node
	Drain                // its node is being drained
	Place                // it has no node yet
	Break                // it keeps failing, and is retried only after pauses
	Isolated             // clients cannot reach its node
	Unstable             // its node's daemon keeps dying
	Stalled              // its node cannot reach the chunk servers
	Stranded             // its initiators have only standby paths
)

// Decision is one step. Resources are changed one after the other, so a decision counts those
// before it.
type Decision struct {
	Resource, From, To string // To is From if it breaks
	Kind               Kind
	Why                string
}

// State is what the leader knows.
type State struct {
	Nodes     []Node
	Resources []Resource
	Mode      Mode
	Last      string // the node that was taken last
	MostMoves int    // before a failing resource is broken, and before others pause between moves
	Probed    int    // how many chunk servers the nodes probe
	ShutDown  bool   // all nodes are stopping or booting, so that failures mean nothing
}

// Result is what to do.
type Result struct {
	Decisions []Decision
	Waiting   map[string]string // why a resource that needs a node does not get one now
	Waits     string            // why nothing is taken from silent nodes now; empty: it is
}

// Decide returns what to do now.
func Decide(s State) Result {
	d := newDecider(s)
	d.result = Result{Waiting: map[string]string{}}
	if !s.ShutDown {
		d.result.Waits = cutOff(s.Nodes)
	}
	d.Nodes, d.Resources = slices.Clone(s.Nodes), slices.Clone(s.Resources)
	slices.SortFunc(d.Nodes, func(a, b Node) int { return cmp.Compare(a.ID, b.ID) })
	slices.SortFunc(d.Resources, func(a, b Resource) int {
		return cmp.Or(cmp.Compare(b.Priority, a.Priority), cmp.Compare(a.Name, b.Name))
	})
	for i := range d.Resources {
		d.resource(&d.Resources[i])
	}
	return d.result
}

// cutOff explains why silent nodes are waited for: most have fallen silent together.
func cutOff(nodes []Node) string {
	var silent []time.Duration
	for _, n := range nodes {
		if n.Life != Alive {
			silent = append(silent, n.Silent)
		}
	}
	anyDead := slices.ContainsFunc(nodes, func(n Node) bool { return n.Life == Dead }) // a new leader has heard none yet
	if !anyDead || len(silent) < 2 || 2*len(silent) <= len(nodes) {
		return ""
	}
	if last := slices.Min(silent); last >= patience || slices.Max(silent)-last > togetherTime {
		return ""
	}
	return fmt.Sprintf("%d of %d nodes became unreachable at once; they may still be serving but cut off from the metadata "+
		"leader", len(silent), len(nodes))
}

type decider struct {
	State
	count  map[string]int // resources on each node
	result Result
}

func newDecider(s State) *decider {
	d := &decider{State: s, count: map[string]int{}}
	for _, r := range s.Resources {
		d.count[r.Node]++
	}
	return d
}

func (d *decider) node(id string) *Node {
	if i := slices.IndexFunc(d.Nodes, func(n Node) bool { return n.ID == id }); i >= 0 {
		return &d.Nodes[i]
	}
	return nil
}

// resource decides about one resource.
func (d *decider) resource(r *Resource) {
	kind, why, needs := d.need(r)
	if !needs {
		return
	}
	if d.ShutDown && kind != Place && kind != Drain {
		d.result.Waiting[r.Name] = why + "; nothing fails over while the cluster is shutting down or starting up"
		return
	}
	fit, failed, excuse := d.candidates(r)
	if !d.isReachable(r) && len(connected(fit, r)) == 0 {
		fit = append(fit, failed...) // where it is, it serves nobody for sure
	}
	if r.Broken && len(fit) == 0 && len(failed) > 0 {
		fit = []Node{failedLongestAgo(failed, r)}
	}
	if kind == Isolated && len(fit)+len(failed) > 0 {
		fit, excuse = d.withBetterNetwork(r), "no other node has better network connectivity"
	}
	if kind == Drain && r.AwaitsPaths(d.Nodes) {
		fit, excuse = nil, "not all hosts have reported their sessions"
	}
	if kind == Stalled {
		fit = d.withBetterStorage(r)
	}
	if kind == Stranded {
		fit = d.withInitiators(r)
	}
	if kind == Unstable {
		fit = slices.DeleteFunc(stable(connected(fit, r)), func(n Node) bool { return len(r.Strands(n.ID)) > 0 })
		if len(fit) == 0 {
			return // it works between the restarts
		}
	}
	switch breaks := kind == Unfit && !r.Broken; {
	case breaks && len(r.Unfit) >= d.MostMoves:
		d.take(r, Decision{Kind: Break, To: r.Node, Why: fmt.Sprintf("it was moved %d times recently, and now %s", len(r.Unfit), why)})
	case len(fit) > 0:
		d.take(r, Decision{Kind: kind, To: d.choose(fit, r).ID, Why: why})
	case breaks:
		d.take(r, Decision{Kind: Break, To: r.Node, Why: "it fails on every eligible node; most recently, " + why})
	default:
		d.result.Waiting[r.Name] = why + "; " + excuse
	}
}

// failedLongestAgo returns the node whose turn it is to retry a resource that has failed on all.
func failedLongestAgo(failed []Node, r *Resource) Node {
	newestFirst := slices.Clone(r.Unfit)
	slices.Reverse(newestFirst)
	return slices.MaxFunc(failed, func(a, b Node) int {
		return cmp.Compare(slices.Index(newestFirst, a.ID), slices.Index(newestFirst, b.ID))
	})
}

// mayMove reports whether a resource may leave a live node for one that seems better.
func (d *decider) mayMove(r *Resource) bool { return r.Moves < d.MostMoves || r.Stayed >= movePause }

func (d *decider) take(r *Resource, m Decision) {
	m.Resource, m.From = r.Name, r.Node
	d.result.Decisions = append(d.result.Decisions, m)
	if m.To != r.Node {
		d.count[r.Node]--
		d.count[m.To]++
		d.Last = m.To
	}
}

// need tells whether a resource needs another node, and why.
func (d *decider) need(r *Resource) (kind Kind, why string, needs bool) {
	n := d.node(r.Node)
	switch {
	case r.Stopped:
		return 0, "", false
	case r.Node == "":
		return Place, "it is not assigned to a node yet", true
	case n == nil:
		return Lost, "its node has left the HA cluster", true
	case n.Life == Dead && d.result.Waits != "":
		d.result.Waiting[r.Name] = d.result.Waits
		return 0, "", false
	case n.Life == Dead:
		return Lost, fmt.Sprintf("node %s is down", n.Name), true
	case n.Life == Perhaps:
		return 0, "", false
	}
	return d.needToLeave(n, r)
}

// needToLeave is need for a resource on a live node. A network fault that no move can repair does
// not hide other reasons.
func (d *decider) needToLeave(n *Node, r *Resource) (kind Kind, why string, needs bool) {
	var isolation string
	if lacks := n.lacks(r); len(lacks) > 0 {
		isolation = fmt.Sprintf("node %s is cut off from the network of %s", n.Name, lacks[0])
	}
	switch {
	case n.Changing && n.isCutOff(r):
		return 0, "", false
	case !n.Drained && (len(d.withBetterNetwork(r)) > 0 || n.isCutOff(r) && !n.CanStart(r)):
		return Isolated, isolation, true
	case r.Stalled && d.mayMove(r) && len(d.withBetterStorage(r)) > 0:
		return Stalled, fmt.Sprintf("node %s cannot send data to %d of %d probed chunk servers", n.Name, len(n.Missed), d.Probed), true
	case r.Failure != "":
		return Unfit, fmt.Sprintf("it failed on node %s: %s", n.Name, r.Failure), true
	case n.Drained:
		return Drain, fmt.Sprintf("node %s is drained", n.Name), true
	case len(r.WantedOn) > 0 && d.mayMove(r) && len(d.withInitiators(r)) > 0:
		return Stranded, fmt.Sprintf("initiators are logged in to standby hosts, but none to node %s", n.Name), true
	case r.Restarts >= maxRestarts:
		return Unstable, fmt.Sprintf("targetd on node %s has restarted %d times", n.Name, r.Restarts), true
	}
	return Isolated, isolation, isolation != "" && !n.Changing
}

// candidates returns the nodes that a resource can go to; the others that would be fit, had it not
// failed there; and why there are no more.
func (d *decider) candidates(r *Resource) (fit, failed []Node, excuse string) {
	excuse = "there is no other HA node"
	for _, n := range d.Nodes {
		if n.ID == r.Node {
			continue
		}
		if why := d.unable(&n, r); why != "" {
			excuse = fmt.Sprintf("node %s %s", n.Name, why)
			continue
		}
		if slices.Contains(r.Unfit, n.ID) {
			failed = append(failed, n)
			continue
		}
		fit = append(fit, n)
	}
	return fit, failed, excuse
}

// unable says why a node cannot have a resource; empty: it can.
func (d *decider) unable(n *Node, r *Resource) string {
	for _, ip := range r.Addresses {
		for _, owner := range d.Nodes {
			if owner.ID != n.ID && slices.Contains(owner.Own, ip) {
				return fmt.Sprintf("cannot run it because address %s is a fixed address of host %s", ip, owner.Name)
			}
		}
	}
	switch {
	case r.Fixed != nil && r.Fixed[n.ID] == nil:
		return "has no portal of the target"
	case n.Life != Alive:
		return "is down"
	}
	return cmp.Or(d.networkObstacle(n, r), n.Refusal(r))
}

// Refusal says why a node must not have a resource, whatever its health; empty: it may.
func (n *Node) Refusal(r *Resource) string {
	switch {
	case n.Drained:
		return "is drained"
	case len(n.Roles) > 0 && !slices.ContainsFunc(n.Roles, func(has string) bool { return strings.EqualFold(has, r.Role) }):
		return "does not have the role " + r.Role
	case len(r.Nodes) > 0 && !slices.Contains(r.Nodes, n.ID) && !slices.Contains(r.Nodes, n.Name):
		return "is not allowed to run it"
	case r.HasSecrets && n.Unapproved:
		return "is not approved for CHAP secrets"
	}
	return ""
}

// Choose returns the node that a resource should go to by request, and why there is none.
func Choose(s State, r Resource, to string) (node, excuse string) {
	d := newDecider(s)
	r.Unfit = nil // whoever asks may know that it works again
	fit, _, excuse := d.candidates(&r)
	if to != "" {
		fit = slices.DeleteFunc(fit, func(n Node) bool { return n.ID != to })
		if n := d.node(to); n != nil && len(fit) == 0 {
			return "", fmt.Sprintf("node %s %s", n.Name, cmp.Or(d.unable(n, &r), "already runs it"))
		}
	}
	if len(fit) == 0 {
		return "", excuse
	}
	return d.choose(fit, &r).ID, ""
}

// choose returns the best of some nodes for a resource. Nodes that lack networks or initiators,
// unstable ones, and those of a lower priority are taken only if there are no others; in the mode
// Spare, those that serve nothing come first.
func (d *decider) choose(fit []Node, r *Resource) Node {
	fit = withFewest(fit, func(n *Node) int { return len(n.lacks(r)) })
	fit = withMostPaths(fit, r)
	if better := stable(fit); len(better) > 0 {
		fit = better
	}
	return slices.MinFunc(fit, func(a, b Node) int {
		order := cmp.Compare(b.Priority, a.Priority)
		switch d.Mode {
		case Spare:
			return cmp.Or(cmp.Compare(min(d.count[a.ID], 1), min(d.count[b.ID], 1)), order, cmp.Compare(d.count[a.ID], d.count[b.ID]), cmp.Compare(a.ID, b.ID))
		case LeastLoaded:
			return cmp.Or(order, cmp.Compare(d.load(&a), d.load(&b)), cmp.Compare(a.ID, b.ID))
		}
		return cmp.Or(order, cmp.Compare(d.turn(a.ID), d.turn(b.ID)), cmp.Compare(a.ID, b.ID))
	})
}

// withFewest returns those of some nodes for which a count is lowest.
func withFewest(nodes []Node, count func(*Node) int) (best []Node) {
	fewest := math.MaxInt
	for _, n := range nodes {
		switch c := count(&n); {
		case c < fewest:
			best, fewest = []Node{n}, c
		case c == fewest:
			best = append(best, n)
		}
	}
	return best
}

// stable returns those of some nodes whose daemons do not keep dying.
func stable(nodes []Node) []Node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n Node) bool { return n.Restarts >= maxRestarts })
}

// A cluster whose clients ask for less than this per second is idle. There the numbers of resources
// decide.
const (
	idleRequests = 100
	idleBytes    = 1 << 20
)

// load is the node's share of all resources, plus its share of what their clients ask for, half by
// requests and half by bytes. What a node has just got counts at once that way, though it takes a
// while until the node reports the I/O.
func (d *decider) load(n *Node) float64 {
	requests, bytes, resources := uint64(0), uint64(0), 0
	for _, other := range d.Nodes {
		requests, bytes, resources = requests+other.Requests, bytes+other.Bytes, resources+d.count[other.ID]
	}
	asked := float64(n.Requests)/float64(max(requests, idleRequests)) + float64(n.Bytes)/float64(max(bytes, idleBytes))
	return asked/2 + float64(d.count[n.ID])/float64(max(resources, 1))
}

// turn orders nodes in a ring, beginning after the one that was taken last.
func (d *decider) turn(id string) int {
	if id > d.Last {
		return 0
	}
	return 1
}
