package clients

import (
	"context"
	"errors"
	"fmt"
	"time"

	"pstorage/internal/retry"
	"pstorage/itest/harness/failover"
	"pstorage/itest/harness/hosts"
)

// Limits of what an initiator waits.
const (
	deadLimit    = 5 * time.Second
	leaderDead   = 7 * time.Second
	plannedLimit = time.Second
	narrowLimit  = 25 * time.Second
)

const (
	// hangTime is how long a daemon hangs.
	hangTime = 30 * time.Second
	// haCutTime is how long a host is cut off: long enough for others to take over.
	haCutTime = 12 * time.Second
)

// haEvent is something that happens to the host that serves the target.
type haEvent struct {
	name  string
	limit time.Duration
	leads bool // the leading metadata server is on that host too
	once  bool // it consists of rounds itself, or each round would hold a chunk server down for longer
	do    func(context.Context, *failoverTrial, *failover.Node) error
}

// haEvents returns all events, with this number of planned moves.
func haEvents(moves int) []haEvent {
	return []haEvent{
		{name: "power off", limit: deadLimit, do: powerOff},
		{name: "power off, with the leader", limit: leaderDead, leads: true, do: powerOff},
		{name: "targetd killed, and started again", limit: deadLimit, do: crash},
		{name: "targetd stopped for 30 s", limit: deadLimit, do: hang},
		{name: "front cable pulled", limit: deadLimit, do: isolate((*failover.Node).UnplugFront)},
		{name: "front cut", limit: deadLimit, do: isolate(front(hosts.Both))},
		{name: "front cut inward", limit: deadLimit, do: isolate(front(hosts.In))},
		{name: "front cut outward", limit: deadLimit, do: isolate(front(hosts.Out))},
		{name: "back cut", limit: deadLimit, do: isolate(back(hosts.Both))},
		{name: "back cut inward", limit: deadLimit, do: isolate(back(hosts.In))},
		{name: "back cut outward", limit: deadLimit, do: isolate(back(hosts.Out))},
		{name: "back cut, with the leader", limit: leaderDead, leads: true, do: isolate(back(hosts.Both))},
		{name: "wrong MTU", limit: narrowLimit, once: true, do: narrow(1400)},
		{name: "wrong MTU, with the leader", limit: narrowLimit, leads: true, once: true, do: narrow(1400)},
		{name: "wrong MTU below 1,280 bytes, with the leader", limit: narrowLimit, leads: true, once: true, do: narrow(1000)},
		{name: fmt.Sprintf("%d planned moves", moves), limit: plannedLimit, once: true, do: planned(moves)},
		{name: "rolling restart", limit: plannedLimit, once: true, do: rollingRestart},
	}
}

func powerOff(ctx context.Context, t *failoverTrial, n *failover.Node) error {
	if err := n.PowerOff(); err != nil {
		return err
	}
	err := t.await(ctx)
	return errors.Join(err, n.PowerOn(ctx))
}

func crash(ctx context.Context, _ *failoverTrial, n *failover.Node) error {
	n.Crash()
	return n.Serve(ctx)
}

func hang(ctx context.Context, _ *failoverTrial, n *failover.Node) error {
	if err := n.Hang(); err != nil {
		return err
	}
	_ = retry.Sleep(ctx, hangTime)
	return n.Wake()
}

func front(w hosts.Way) func(*failover.Node) error {
	return func(n *failover.Node) error { return n.CutFront(w) }
}

func back(w hosts.Way) func(*failover.Node) error {
	return func(n *failover.Node) error { return n.CutBack(w) }
}

// isolate cuts the host off for a while.
func isolate(cut func(*failover.Node) error) func(context.Context, *failoverTrial, *failover.Node) error {
	return func(ctx context.Context, t *failoverTrial, n *failover.Node) error {
		err := cut(n)
		if err == nil {
			err = retry.Sleep(ctx, haCutTime)
		}
		return errors.Join(err, t.Heal())
	}
}

// narrow lets only the host's small packets pass, until I/O has resumed on another host.
func narrow(bytes int) func(context.Context, *failoverTrial, *failover.Node) error {
	return func(ctx context.Context, t *failoverTrial, n *failover.Node) error {
		return errors.Join(n.NarrowBack(bytes), t.AwaitOther(ctx, n), t.await(ctx), t.Heal())
	}
}

// planned moves the target from host to host.
func planned(moves int) func(context.Context, *failoverTrial, *failover.Node) error {
	return func(ctx context.Context, t *failoverTrial, _ *failover.Node) error {
		for i := range moves {
			if err := t.Move(ctx, t.Nodes[i%len(t.Nodes)]); err != nil {
				return fmt.Errorf("move %d: %w", i+1, err)
			}
			if err := t.await(ctx); err != nil {
				return err
			}
		}
		return nil
	}
}

// rollingRestart restarts every daemon of every host, as docs/how-to/ha.md says.
func rollingRestart(ctx context.Context, t *failoverTrial, _ *failover.Node) error {
	for _, n := range t.Nodes {
		for _, step := range []func() error{
			func() error { _, err := n.Run(ctx, "shaman", "drain"); return err },
			func() error { return n.Restart(ctx) },
			func() error { _, err := n.Run(ctx, "shaman", "undrain"); return err },
			func() error { return t.Ready(ctx) },
			func() error { return t.await(ctx) }, // or the next move follows before the initiator has logged in
		} {
			if err := step(); err != nil {
				return fmt.Errorf("%s: %w", n.Name, err)
			}
		}
	}
	return nil
}
