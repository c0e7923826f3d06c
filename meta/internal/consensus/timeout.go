package consensus

import (
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"

	"pstorage/internal/retry"
)

// timeoutJitter keeps followers from standing for election at the same moment.
const timeoutJitter = 200 * time.Millisecond

// watchLeader has a follower miss its leader soon after heartbeatTimeout. Raft by itself checks
// only every one to two timeouts, so an election could begin three timeouts after the last
// heartbeat, when the leases of all nodes have run out. It returns when the transport is shut.
func (n *Node) watchLeader() {
	for {
		wait := time.Until(n.raft.LastContact().Add(heartbeatTimeout))
		if wait <= 0 {
			n.checkLeader()
			wait = heartbeatTimeout
		}
		if !retry.Wait(n.Transport.closed, wait+rand.N(timeoutJitter)) {
			return
		}
	}
}

// checkLeader has Raft check its heartbeat timeout now, which it does whenever that is shortened.
func (n *Node) checkLeader() {
	config := n.raft.ReloadableConfig()
	if _, id := n.raft.LeaderWithID(); id == "" || n.raft.State() != raft.Follower || config.HeartbeatTimeout != heartbeatTimeout {
		return
	}
	shorter := config
	shorter.HeartbeatTimeout--
	if n.raft.ReloadConfig(shorter) == nil {
		_ = n.raft.ReloadConfig(config) // it was valid a moment ago
	}
}
