package consensus

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// office is a Service that can be made to fail.
type office struct{ fails, leads atomic.Bool }

func (o *office) End()          { o.leads.Store(false) }
func (o *office) Leading() bool { return o.leads.Load() }

func (o *office) Begin(context.Context, *Term) error {
	if o.fails.Load() {
		return errors.New("it cannot begin")
	}
	o.leads.Store(true)
	return nil
}

// follow runs an office on each node, until stop is called.
func (c *nodes) follow(offices []office) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for i, n := range c.node {
		running.Go(func() { n.follow(ctx, nil, &offices[i], slog.New(slog.DiscardHandler)) })
	}
	return func() {
		cancel()
		running.Wait()
	}
}

func TestALeaderThatCannotBeginResigns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, offices := startNodes(t, 3), make([]office, 3)
		defer c.close()
		old, _ := c.leader(-1)
		offices[old].fails.Store(true)
		defer c.follow(offices)()
		now, took := c.leader(old)
		if time.Sleep(time.Second); took > beginTimeout+resignPause || !offices[now].Leading() {
			t.Errorf("another leads after %v; in office: %v", took, offices[now].Leading())
		}
	})
}

func TestTheOnlyVoterKeepsTryingToBegin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, offices := startNodes(t, 1), make([]office, 1)
		defer c.close()
		c.leader(-1)
		offices[0].fails.Store(true)
		defer c.follow(offices)()
		time.Sleep(3 * beginTimeout)
		offices[0].fails.Store(false)
		if time.Sleep(2 * beginRetry); !offices[0].Leading() || c.node[0].Transport.withheld.Load() {
			t.Error("it has not begun, or would send nothing to a standby")
		}
	})
}

// Heartbeats pass in both cases, so Raft alone would keep the leader.
func TestANewLeaderWaitsForItsFirstCommitOnlyWhileItsFollowerAdvances(t *testing.T) {
	for _, advances := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c, offices := startNodes(t, 2), make([]office, 2)
			defer c.close()
			i, _ := c.leader(-1)
			n, link := c.node[i], c.ports[1-i]
			term := n.CurrentTerm()
			if link.rate.Store(100 << 10); !advances {
				link.mtu.Store(1280)
			}
			for range 50 {
				n.raft.Apply(largeEntry(t, 60<<10), time.Second)
			}
			defer c.follow(offices)()
			time.Sleep(2 * beginStallTimeout)
			if leads := n.Leads() && n.CurrentTerm() == term; leads != advances {
				t.Errorf("follower advances: %v; it still leads: %v", advances, leads)
			}
			link.mtu.Store(0)
			if time.Sleep(45 * time.Second); !offices[0].Leading() && !offices[1].Leading() {
				t.Errorf("follower advances: %v; no server is in office", advances)
			}
		})
	}
}
