package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"pstorage/itest/harness/eventually"
)

// lookPause is the interval at which the state of the metadata servers is checked.
const lookPause = 50 * time.Millisecond

// AddMDS creates and starts another metadata server, the last in c.MDS.
func (c *Cluster) AddMDS(ctx context.Context) error {
	c.MDS = append(c.MDS, nil)
	return c.makeMDS(ctx, len(c.MDS)-1)
}

// MDSState is what list-services -M reports about a metadata server.
type MDSState struct {
	ID      uint64
	Leader  bool
	Status  string
	Address string
	Client  string `json:"client_address"`
}

// MDSStates returns the state of the metadata servers.
func (c *Cluster) MDSStates(ctx context.Context) (out []MDSState, err error) {
	text, err := c.Run(ctx, "list-services", "-M", "--json")
	if err == nil {
		err = json.Unmarshal([]byte(text), &out)
	}
	return out, err
}

// LeadingMDS returns the leader's index in c.MDS.
func (c *Cluster) LeadingMDS(ctx context.Context) (int, error) {
	states, err := c.MDSStates(ctx)
	if err != nil {
		return 0, err
	}
	for _, s := range states {
		for i, p := range c.MDS {
			if s.Leader && p != nil && p.URL("mds ") == "mds "+s.Client {
				return i, nil
			}
		}
	}
	return 0, fmt.Errorf("none of the metadata servers leads: %+v", states)
}

// AwaitMDS waits until this many metadata servers are up and have a vote.
func (c *Cluster) AwaitMDS(ctx context.Context, count int) error {
	return eventually.Poll(ctx, lookPause, func() error {
		states, err := c.MDSStates(ctx)
		up := 0
		for _, s := range states {
			if s.Status == "avail" {
				up++
			}
		}
		if err == nil && up != count {
			return fmt.Errorf("%d of %d metadata servers are up: %+v", up, count, states)
		}
		return err
	})
}
