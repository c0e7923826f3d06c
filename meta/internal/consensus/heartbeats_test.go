package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// If the term changed under the main loop, the old leader would append entries in its successor's
// term, and two logs could differ at the same index and term.
func TestAHeartbeatDoesNotChangeTheTermUnderTheMainLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startNodes(t, 3)
		defer c.close()
		i, _ := c.leader(-1)
		time.Sleep(time.Second)
		old, other := c.node[i], c.node[(i+1)%3]
		term := old.CurrentTerm()
		c.disks[i].hangs.Store(true)
		old.raft.Apply(anEntry(t), time.Second)
		synctest.Wait()
		heartbeat := &raft.AppendEntriesRequest{Term: term + 1,
			ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(other.ID), Addr: []byte(other.Transport.LocalAddr())}
		var response raft.AppendEntriesResponse
		answered := make(chan error, 1)
		go func() {
			answered <- other.Transport.Transport.AppendEntries(old.ID, old.Transport.LocalAddr(), heartbeat, &response)
		}()
		if synctest.Wait(); old.CurrentTerm() != term || !old.Leads() {
			t.Errorf("during a write of term %d: %v in term %d", term, old.raft.State(), old.CurrentTerm())
		}
		c.disks[i].hangs.Store(false)
		c.disks[i].freed <- struct{}{}
		if err := <-answered; err != nil || !response.Success || old.CurrentTerm() != term+1 || old.Leads() {
			t.Errorf("after the write: %v, %+v, %v in term %d", err, response, old.raft.State(), old.CurrentTerm())
		}
	})
}

func TestSlowDisksOfFollowersCauseNoElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startNodes(t, 2)
		defer c.close()
		i, _ := c.leader(-1)
		time.Sleep(time.Second)
		follower, disk := c.node[1-i], c.disks[1-i]
		changes := make(chan raft.Observation, 1)
		for _, n := range c.node {
			n.raft.RegisterObserver(raft.NewObserver(changes, false, nil))
		}
		disk.hangs.Store(true)
		for range 10 {
			applied := c.node[i].raft.Apply(anEntry(t), time.Second)
			time.Sleep(hangLimit - time.Second)
			if silence := time.Since(follower.LastContact()); silence > leaderLease || len(changes) > 0 {
				t.Fatalf("last contact %v ago, %d changes of state", silence, len(changes))
			}
			disk.freed <- struct{}{}
			if err := applied.Error(); err != nil {
				t.Fatal(err)
			}
		}
	})
}
