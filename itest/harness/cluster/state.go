package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"pstorage/admin/views"
	"pstorage/itest/harness/eventually"
)

// State returns the output of `stat`.
func (c *Cluster) State(ctx context.Context) (state views.Status, err error) {
	return parseState(c.Run(ctx, "stat", "--json"))
}

// State returns the output of `stat`.
func (u *Up) State(ctx context.Context) (state views.Status, err error) {
	command := exec.CommandContext(ctx, u.Binary, "-b", u.mds, "stat", "--json")
	out, err := command.Output()
	return parseState(string(out), err)
}

// parseState reads the output of stat. It may begin with what the command waited for.
func parseState(out string, err error) (state views.Status, _ error) {
	if err != nil {
		return state, err
	}
	out = out[max(strings.Index(out, "{"), 0):]
	if err := json.Unmarshal([]byte(out), &state); err != nil {
		return state, fmt.Errorf("stat: %w in %q", err, out)
	}
	return state, nil
}

// Leader returns the index of the metadata server that leads.
func (c *Cluster) Leader(ctx context.Context) (int, error) {
	state, err := c.State(ctx)
	if err != nil {
		return 0, err
	}
	for _, m := range state.MDS {
		if !m.Leader {
			continue
		}
		for i, address := range c.mdsAddresses {
			if m.Address == address {
				return i, nil
			}
		}
	}
	return 0, errors.New("no metadata server leads")
}

// pollInterval is the interval at which the cluster's state is polled.
const pollInterval = 200 * time.Millisecond

// WaitWhole waits until every chunk has all of its replicas, every chunk server is up, and no
// replica is unverified.
func (c *Cluster) WaitWhole(ctx context.Context, limit time.Duration) error {
	return waitWhole(ctx, limit, c.State)
}

// WaitWhole is Cluster.WaitWhole.
func (u *Up) WaitWhole(ctx context.Context, limit time.Duration) error {
	return waitWhole(ctx, limit, u.State)
}

func waitWhole(ctx context.Context, limit time.Duration, ask func(context.Context) (views.Status, error)) error {
	return eventually.Within(ctx, limit, pollInterval, func(ctx context.Context) error {
		state, err := ask(ctx)
		if err != nil {
			return err
		}
		return lack(state)
	})
}

// lack returns an error that says why the cluster is not whole, or nil if it is.
func lack(state views.Status) error {
	var lacks []string
	if n := state.Chunks; n.Degraded+n.Blocked+n.Offline+n.Replicating > 0 {
		lacks = append(lacks, fmt.Sprintf("of %d chunks %d are degraded, %d blocked, %d offline, %d replicating",
			n.Total, n.Degraded, n.Blocked, n.Offline, n.Replicating))
	}
	for _, s := range state.CS {
		if s.Status != "active" || s.Unverified > 0 {
			lacks = append(lacks, fmt.Sprintf("chunk server %d is %s with %d unverified replicas", s.ID, s.Status, s.Unverified))
		}
	}
	if len(lacks) == 0 {
		return nil
	}
	return errors.New(strings.Join(lacks, "; "))
}
