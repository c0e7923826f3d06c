package meta

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"pstorage/internal/retry"
	"pstorage/meta/chunks/topology"
	"pstorage/meta/client"
	"pstorage/meta/fsm"
	"pstorage/meta/internal/consensus"
)

// reconcileInterval is how often the leader compares Raft's configuration with the members, if no
// event makes it do so earlier.
const reconcileInterval = 500 * time.Millisecond

// probeTimeout is how long a server that is up may take to answer.
const probeTimeout = time.Second

// peer is a metadata server, as the leader knows it.
type peer struct {
	id         uint64
	address    string
	clients    string // its address for clients
	moved      bool   // Raft's configuration has another address
	self       bool
	member     bool // of the cluster, by the state machine
	removed    bool // was a member
	configured bool // in Raft's configuration
	voter      bool // there with a vote
	up         bool // heard from lately
	caughtUp   bool // for some rounds it has had every entry that was committed one round before
	standby    bool // see JoinOptions; or it has lost its vote
	lagging    bool // up, but Raft does not reach it in time
	absent     bool // its host is in maintenance or in removal, or the cluster is shut down
	dead       bool // down for so long that a standby may take its vote
	place      topology.Place
}

// ready reports whether a server can be given a vote.
func (p peer) ready() bool { return p.member && p.configured && !p.voter && p.up && p.caughtUp }

// votes counts servers with a vote.
type votes struct{ voters, up int }

func electorate(peers []peer, counts func(peer) bool) (v votes) {
	for _, p := range peers {
		if p.voter && counts(p) {
			v.voters++
			if p.up {
				v.up++
			}
		}
	}
	return v
}

func (v votes) majorityUp() bool { return v.up >= v.voters/2+1 }

// change is one step that brings Raft's configuration closer to the list of members.
type change struct {
	kind string // "", or one of the following
	peer peer
	heir peer // takes the vote in moveVote
}

const (
	addNonvoter = "add a non-voting metadata server"
	follow      = "update the address of a metadata server"
	addVoter    = "promote a metadata server to voter"
	moveVote    = "give the vote of a dead metadata server to a standby"
	removePeer  = "remove a metadata server"
	handOver    = "transfer leadership before removal"
)

// decide returns the next step. Adding a server never loses the majority: it gets its vote when it
// is up and has the log, and only if a majority is up with it. A server that was removed as a
// member is always removed from Raft: the leader has checked before that this is safe. Standbys are
// promoted up to the wanted number of voters.
func decide(peers []peer, wanted int) change {
	for _, p := range peers {
		switch {
		case p.configured && p.removed && p.self:
			return change{kind: handOver, peer: p}
		case p.configured && p.removed:
			return change{kind: removePeer, peer: p}
		}
	}
	for _, p := range peers {
		switch {
		case p.member && p.configured && p.moved && p.up:
			return change{kind: follow, peer: p}
		case p.member && !p.configured && p.up:
			return change{kind: addNonvoter, peer: p}
		}
	}
	for _, p := range candidates(peers) {
		if p.standby && !needsStandby(peers, wanted) && !needsStandby(peers, wantedVoters) {
			continue
		}
		with := electorate(peers, func(peer) bool { return true })
		with.voters++
		with.up++
		if with.majorityUp() {
			return change{kind: addVoter, peer: p}
		}
	}
	return replaceDead(peers)
}

// peers lists the members and the servers in Raft's configuration.
func (m *membership) peers() (out []peer) {
	at := map[raft.ServerID]int{}
	entry := func(id raft.ServerID) *peer {
		if _, ok := at[id]; !ok {
			n := fsm.MemberNumber(string(id))
			at[id] = len(out)
			out = append(out, peer{id: n, self: id == m.t.node.ID, up: m.up(n), caughtUp: m.caughtUp(n), standby: m.standby(n)})
		}
		return &out[at[id]]
	}
	for _, s := range m.t.node.Servers() {
		p := entry(s.ID)
		p.configured, p.voter, p.address = true, s.Suffrage == raft.Voter, string(s.Address)
	}
	_ = m.t.View(func(v *fsm.View) error {
		for _, member := range v.MetadataServers() {
			p := entry(raft.ServerID(member.Id))
			p.moved = p.configured && p.address != member.Address && checkFixed(member.Address) == nil
			p.member, p.address, p.clients = true, member.Address, member.ClientAddress
		}
		for i := range out {
			if !out[i].member {
				_, err := v.Member(out[i].id)
				out[i].removed = isRemoved(err)
			}
		}
		m.assess(v, out)
		return nil
	})
	return out
}

// probe asks all servers, and counts those as up that answer now.
func (m *membership) probe(ctx context.Context, peers []peer) []peer {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var all sync.WaitGroup
	for i := range peers {
		if p := &peers[i]; !p.self && p.up {
			all.Go(func() {
				_, err := client.Ask(ctx, p.clients, m.t.reach()...)
				p.up = err == nil
			})
		}
	}
	all.Wait()
	return peers
}

// run makes Raft's configuration follow the list of members, until the term ends.
func (m *membership) run() {
	go retry.Every(m.alive.Done(), reconcileInterval, nil, m.handOverIfUnreachable) // the steps below wait if nothing can be committed
	toStranded := &strandedHandover{node: m.t.node, reports: m.strandedReports, stranded: &m.t.stranded, log: m.t.log, began: m.began}
	retry.Every(m.alive.Done(), reconcileInterval, m.kick, func() {
		for m.alive.Err() == nil && m.step() {
		}
		m.raise()
		m.certify()
		m.place()
		m.nameHosts()
		m.goOn()
		m.handOverIfDateIsWrong()
		toStranded.attempt()
	})
}

// step makes the next change, and tells whether there may be more to do.
func (m *membership) step() bool {
	peers, record := m.peers(), m.votes()
	wanted := max(wantedVoters, int(record.Wanted))
	c := decide(peers, wanted)
	if c.kind == addVoter || c.kind == moveVote { // for a vote, the server must be up now
		c = decide(m.probe(m.alive, peers), wanted)
	}
	if c.kind == "" {
		m.settleVotes(record)
		return false
	}
	if err := m.do(c); err != nil {
		m.t.log.Warn("cannot "+c.kind, "server", c.peer.id, "address", c.peer.address, "error", err)
		return false
	}
	m.t.log.Info(c.kind, "server", c.peer.id, "address", c.peer.address)
	return true
}

func (m *membership) do(c change) error {
	node, id := m.t.node, consensus.ServerID(c.peer.id)
	switch c.kind {
	case addNonvoter, addVoter:
		return node.SetServer(id, c.peer.address, c.kind == addVoter)
	case follow:
		return node.SetServer(id, c.peer.address, c.peer.voter)
	case moveVote:
		return m.moveVote(c.peer, c.heir)
	case removePeer:
		return node.RemoveServer(id)
	}
	return node.TransferLeadership()
}
