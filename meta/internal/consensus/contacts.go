package consensus

import (
	"encoding/binary"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// contacts records this server's Raft contacts, for two purposes.
//
// A leader proves that it leads by the answers to its heartbeats (R16verify). Those are sent and
// answered without Raft's main loop, so a proof does not wait for a busy disk.
//
// A new leader learns when an earlier one can have had its last proof (R16voters). The quorum of
// that proof shares a server with the quorum that has elected the new leader. So the proof began no
// later than the last contact that any of the voters had in an earlier term. Voters send the age of
// that contact with their votes, so no clocks are compared.
type contacts struct {
	mu sync.Mutex

	term         uint64    // the latest in which a leader had contact with this server, or this one as leader
	last, before time.Time // of contacts in that term, and in earlier ones; zero: none since the start

	election uint64    // the latest term in which this server has received a vote
	voters   time.Time // the last earlier contact of those who gave it

	sent     uint64                   // number of the last request that this server has sent as leader
	answered map[raft.ServerID]answer // the last request that each server has accepted
	changed  chan struct{}            // closed at the next answer; nil: nobody waits
}

// answer names a request that a follower has accepted.
type answer struct {
	term, number uint64
	lastIndex    uint64 // the follower's log was at least so long
}

// touch records a contact between the leader of a term and a follower. c.mu is held.
func (c *contacts) touch(term uint64) {
	switch now := time.Now(); {
	case term > c.term:
		c.term, c.last, c.before = term, now, later(c.last, c.before)
	case term == c.term:
		c.last = now
	default:
		c.before = now
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// receive records a request of a leader, before Raft answers it.
func (c *contacts) receive(term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.touch(term)
}

// send records a request to a follower, and returns its number.
func (c *contacts) send(term uint64) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.touch(term)
	c.sent++
	return c.sent
}

// accept records that a follower has accepted a request.
func (c *contacts) accept(id raft.ServerID, a answer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.answered == nil {
		c.answered = map[raft.ServerID]answer{}
	}
	if a.number > c.answered[id].number {
		c.answered[id] = a
	}
	if c.changed != nil {
		close(c.changed)
		c.changed = nil
	}
}

// lastAnswer returns the last request that a follower has accepted.
func (c *contacts) lastAnswer(id raft.ServerID) answer {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.answered[id]
}

// mark returns the number of the last request so far.
func (c *contacts) mark() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sent
}

// confirmed reports whether a quorum has accepted requests of a term that were sent after a mark.
// self is the leader. If not, changed is closed when that may have changed.
func (c *contacts) confirmed(servers []raft.Server, self raft.ServerID, term, mark uint64) (yes bool, changed <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	voters, votes := 0, 0
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if a := c.answered[s.ID]; s.ID == self || a.term == term && a.number > mark {
			votes++
		}
	}
	if 2*votes > voters {
		return true, nil
	}
	if c.changed == nil {
		c.changed = make(chan struct{})
	}
	return false, c.changed
}

// lastBefore returns this server's last contact in a term before this one; the present time if it
// does not know. c.mu is held.
func (c *contacts) lastBefore(term uint64) time.Time {
	t := c.before
	if c.term != term {
		t = later(c.last, c.before)
	}
	if t.IsZero() { // its last process may have had one
		return time.Now()
	}
	return t
}

// ageSize is the size of an age in nanoseconds. It is sent in RequestVoteResponse.Peers, which Raft
// has not used since version 2 of its protocol.
const ageSize = 8

// stamp adds the age of the last contact to a vote. Raft has entered the vote's term by then, and
// accepts no more requests of earlier leaders.
func (c *contacts) stamp(vote *raft.RequestVoteResponse) {
	c.mu.Lock()
	defer c.mu.Unlock()
	vote.Peers = binary.BigEndian.AppendUint64(nil, uint64(time.Since(c.lastBefore(vote.Term))))
}

// count records a vote for this server, before Raft counts it. A voter of an earlier version sends
// no age, and may have had contact just now.
func (c *contacts) count(term uint64, vote *raft.RequestVoteResponse) {
	at := time.Now()
	if len(vote.Peers) == ageSize {
		at = at.Add(-max(0, time.Duration(binary.BigEndian.Uint64(vote.Peers))))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.election, c.voters = max(c.election, term), later(c.voters, at)
}

// lastProof returns a time after which no leader before the one of this term has begun a proof that
// succeeded.
func (c *contacts) lastProof(term uint64) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.election != term { // it is the only voter, and needed no contact for its proofs
		return time.Now()
	}
	return later(c.voters, c.lastBefore(term))
}

// observe records the request of a leader, and has the answer to a request for a vote stamped.
func (g *Transport) observe(rpc raft.RPC) raft.RPC {
	switch m := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		g.contacts.receive(m.Term)
	case *raft.RequestVoteRequest:
		answered, reply := make(chan raft.RPCResponse, 1), rpc.RespChan
		rpc.RespChan = answered
		go func() {
			select {
			case r := <-answered:
				if vote, ok := r.Response.(*raft.RequestVoteResponse); ok && vote.Granted {
					g.contacts.stamp(vote)
				}
				select {
				case reply <- r:
				case <-g.ended:
				}
			case <-g.ended:
			}
		}()
	}
	return rpc
}
