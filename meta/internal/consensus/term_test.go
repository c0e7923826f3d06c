package consensus

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/leader"
)

// Lease renewals wait for this proof.
func TestALeaderProvesThatItLeadsWhileItsDiskIsBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startNodes(t, 3)
		defer c.close()
		i, _ := c.leader(-1)
		n := c.node[i]
		term := newTerm(n, n.CurrentTerm())
		time.Sleep(time.Second)
		c.disks[i].hangs.Store(true)
		n.raft.Apply(anEntry(t), applyTimeout)
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), leader.RenewEvery/2)
		defer cancel()
		if err := term.Verify(ctx); err != nil {
			t.Errorf("while the log is written: %v", err)
		}
		n.Transport.Shut()
		if err := term.Verify(t.Context()); !errors.Is(err, leader.ErrDeposed) {
			t.Errorf("without a quorum: %v", err)
		}
	})
}

func TestFollowersMissTheirLeaderSoonAfterTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startNodes(t, 3)
		defer c.close()
		old, _ := c.leader(-1)
		time.Sleep(3 * time.Second)
		c.node[old].Transport.Shut()
		time.Sleep(heartbeatTimeout + timeoutJitter)
		synctest.Wait()
		for i, n := range c.node {
			if _, id := n.raft.LeaderWithID(); i != old && id == c.node[old].ID {
				t.Errorf("server %s still follows it", n.ID)
			}
		}
	})
}
