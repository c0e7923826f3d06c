package consensus

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
)

// commit commits a command in a node's current term.
func commit(n *Node) error {
	_, err := newTerm(n, n.CurrentTerm()).Commit(context.Background(),
		&fsmpb.Command{Command: &fsmpb.Command_SetConfig{SetConfig: &fsmpb.SetConfig{Set: map[string]string{"a": "b"}}}})
	return err
}

func TestFailedHandoversBlockNeitherThisTermNorALaterOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startNodes(t, 3)
		defer c.close()
		i, _ := c.leader(-1)
		n, successor, third := c.node[i], (i+1)%3, (i+2)%3
		time.Sleep(time.Second)
		c.ports[successor].down.Store(true)
		c.apply(i, 1)
		time.Sleep(23 * time.Second) // Raft's longest pause between two attempts has just begun
		for range 3 {
			ended := make(chan error, 1)
			go func() { ended <- n.TransferLeadershipTo(c.node[successor].ID) }()
			synctest.Wait()
			began := time.Now()
			if err := commit(n); err != nil || time.Since(began) > 0 {
				t.Errorf("a commit during the handover: %v after %v", err, time.Since(began))
			}
			if <-ended == nil {
				t.Fatal("the handover to a server that is down succeeds")
			}
		}
		c.ports[third].down.Store(true)
		if commit(n) == nil { // leaves it with the longest log
			t.Fatal("a commit without a quorum succeeds")
		}
		time.Sleep(20 * time.Second)
		c.ports[successor].down.Store(false)
		c.ports[third].down.Store(false)
		now, _ := c.leader(-1)
		if err := commit(c.node[now]); err != nil {
			t.Errorf("the next leader: %v", err)
		}
	})
}

func TestAHandoverUnderLoadNeedsOneElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startNodes(t, 3)
		defer c.close()
		i, _ := c.leader(-1)
		time.Sleep(time.Second)
		n, lagging, successor := c.node[i], (i+1)%3, (i+2)%3
		c.ports[lagging].rate.Store(1 << 10)
		c.ports[successor].rate.Store(100 << 10)
		var clients sync.WaitGroup
		defer clients.Wait()
		for range 8 {
			clients.Go(func() {
				var err error
				for left := 1000; err == nil && left > 0; left-- {
					err = commit(n)
				}
				if !errors.Is(err, leader.ErrDeposed) {
					t.Errorf("a client ends with %v", err)
				}
			})
		}
		time.Sleep(100 * time.Millisecond)
		term := n.CurrentTerm()
		if err := n.TransferLeadership(); err != nil {
			t.Fatal(err)
		}
		if now, took := c.leader(i); now != successor || took >= ElectionTimeout || c.node[now].CurrentTerm() != term+1 {
			t.Errorf("node %d leads after %v in term %d, want node %d in term %d", now, took, c.node[now].CurrentTerm(), successor, term+1)
		}
	})
}
