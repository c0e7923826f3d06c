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
		wait := time.Until(n.Raft.LastContact().Add(heartbeatTimeout))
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
	config := n.Raft.ReloadableConfig()
	if _, id := n.Raft.LeaderWithID(); id == "" || n.Raft.State() != raft.Follower || config.HeartbeatTimeout != heartbeatTimeout {
		return
	}
	shorter := config
	shorter.HeartbeatTimeout--
	if n.Raft.ReloadConfig(shorter) == nil {
		_ = n.Raft.ReloadConfig(config) // it was valid a moment ago
	}
}
