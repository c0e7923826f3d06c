// Package failover models which of two nodes serves a resource, with an address of its own and a
// volume. The rules are R16, one generation serves, R17, one address, one host, and those parts of
// R1 that concern nodes (docs/internals/rules.md).
//
// Of the two nodes, one is modelled: whatever can delay it does. The other serves from the very
// moment when the log says so, and until it says otherwise. So it leaves the first one no time.
//
// Time passes in steps that are the same for everybody. Messages take any time, or are lost, but
// those of one stream come in order. There is one leading metadata server, and after an election
// the one before may go on for a while without knowing.
package failover

import "pstorage/itest/model/search"

// Times, in steps of the clock.
const (
	hold       = 2 // a node serves for so long after it has sent the last renewal that was confirmed
	lease      = 3 // the leader waits for so long after it has received one
	volumeHold = 4 // the same for leases on volumes
	volumeLife = 5
)

// message goes from a node to a leader: it renews the node's lease, and reports.
type message struct {
	stream uint8 // 0: there is none
	age    uint8 // since it was sent
	empty  bool  // nothing of the resource is on the node
	taken  uint8 // the newest orders that the node had taken
}

// confirmation of a message, on its way to a node.
type confirmation struct {
	stream uint8 // 0: there is none
	age    uint8 // since the node has sent the message
	after  uint8 // orders that were sent before it on the same stream
}

// orders are on their way to a node.
type orders struct {
	stream uint8 // 0: there are none
	number uint8
	serve  bool
}

// node is the host that is modelled, with its daemon.
type node struct {
	hung   bool
	lease  uint8 // how long it may still serve
	serves bool
	addr   uint8 // how long the address stays on the interface
	stream uint8 // the newest, from 1
	term   uint8 // whom it attends by that; 0: nobody
	taken  uint8

	// Messages under way on the newest stream and on the one before.
	messages [2]message
	orders   [2]orders
	answer   confirmation
}

// view is what the leader knows of the node.
type view struct {
	leaseLeft uint8 // how long the node's lease may still last
	stream    uint8 // the newest that the node has opened to this leader
	empty     bool  // its last report
	taken     uint8
	number    uint8 // of the last orders, 0: none on this stream
	serve     bool  // what they say
	plan      bool  // the node is to hand over
}

// renewal of a lease on the volume, on its way to the leader and back.
type renewal struct {
	is       uint8 // one of the states below
	age      uint8
	outdated bool // the node's lease has lived again since it was sent
}

const (
	none = iota
	asked
	granted
	refused
)

// volume is the volume, with its holder on the node.
type volume struct {
	held    uint8 // how long the holder may use it, were it not for the node's lease
	left    uint8 // how long the leader counts the lease as live
	renewal renewal
	getting bool // another client is getting the lease
	over    bool // it has got it
}

type state struct {
	node  node
	view  view
	term  uint8 // of the leader
	other bool  // by the log, the resource belongs to the other node

	proposed bool // an entry that changes that is not committed yet
	before   bool // other, as the leader before the last election knows it

	// How long a lease lasts that began when a metadata server last had contact with the leader: for
	// the one of any quorum that had it last, and for one that is cut off from the start.
	contact, cutOff uint8
	volume

	moves, plans, hangs, restarts, elections, grants uint8 // that may still happen
}

// Bounds limit what is explored.
type Bounds struct {
	Moves     int // of the resource to the other node
	Plans     int // planned moves that are begun
	Streams   int // that the node opens, the first included
	Hangs     int // of daemons
	Restarts  int // of daemons
	Elections int // at most one
	Grants    int // of the volume to another client, at most one; 0: there is no volume
}

// Model is one search.
type Model struct {
	Bounds
	Without Rule
}

// Start: the node serves the resource, and has just renewed its lease.
func (m *Model) Start() (s state) {
	s.term = 1
	s.node = node{lease: hold, addr: hold, stream: 1, term: 1, taken: 1, serves: true}
	s.view = view{leaseLeft: lease, stream: 1, number: 1, taken: 1, serve: true}
	if m.Elections > 0 {
		s.contact = lease
	}
	if m.Without == R16voters {
		s.cutOff = lease
	}
	if m.Grants > 0 {
		s.volume = volume{held: volumeHold, left: volumeLife}
	}
	s.moves, s.plans, s.hangs = uint8(m.Moves), uint8(m.Plans), uint8(m.Hangs)
	s.restarts, s.elections, s.grants = uint8(m.Restarts), uint8(m.Elections), uint8(m.Grants)
	return s
}

// Violation says what is wrong with a state.
func (m *Model) Violation(s *state) string {
	switch {
	case s.other && m.serving(&s.node):
		return "both nodes serve the resource"
	case s.other && s.node.addr > 0:
		return "both nodes have the address"
	case s.over && s.held > 0 && (s.node.lease > 0 || m.Without == R1node):
		return "two clients use the volume"
	}
	return ""
}

func (m *Model) serving(n *node) bool { return n.serves && (n.lease > 0 || m.Without == R16hold) }

// Prune removes nothing.
func (m *Model) Prune(*state) {}

// Canonical leaves a state as it is: nothing in it has two names.
func (m *Model) Canonical(*state) {}

// Encode packs a state.
func (m *Model) Encode(s *state) search.Key {
	p := &search.Packer{}
	s.pack(p)
	return p.Key()
}

// Decode unpacks a state.
func (m *Model) Decode(k search.Key) (s state) {
	s.pack(search.Unpack(k))
	return s
}

func (s *state) pack(p *search.Packer) {
	s.node.pack(p)
	s.view.pack(p)
	for _, f := range []*uint8{&s.term, &s.moves, &s.plans, &s.hangs, &s.restarts, &s.elections, &s.grants, &s.renewal.is, &s.contact, &s.cutOff} {
		p.Num(f, 2)
	}
	for _, f := range []*uint8{&s.held, &s.left, &s.renewal.age} {
		p.Num(f, 3)
	}
	for _, f := range []*bool{&s.other, &s.proposed, &s.before, &s.renewal.outdated, &s.getting, &s.over} {
		p.Flag(f)
	}
}

func (n *node) pack(p *search.Packer) {
	for _, f := range []*bool{&n.hung, &n.serves} {
		p.Flag(f)
	}
	for _, f := range []*uint8{&n.lease, &n.addr, &n.stream, &n.term, &n.answer.stream, &n.answer.age} {
		p.Num(f, 2)
	}
	p.Num(&n.taken, 3)
	p.Num(&n.answer.after, 3)
	for i := range n.messages {
		a, o := &n.messages[i], &n.orders[i]
		p.Num(&a.stream, 2)
		p.Num(&a.age, 2)
		p.Num(&a.taken, 3)
		p.Flag(&a.empty)
		p.Num(&o.stream, 2)
		p.Num(&o.number, 3)
		p.Flag(&o.serve)
	}
}

func (v *view) pack(p *search.Packer) {
	p.Num(&v.leaseLeft, 2)
	p.Num(&v.stream, 2)
	p.Num(&v.taken, 3)
	p.Num(&v.number, 3)
	for _, f := range []*bool{&v.empty, &v.serve, &v.plan} {
		p.Flag(f)
	}
}
