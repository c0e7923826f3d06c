package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"pstorage/itest/harness/eventually"
	"pstorage/meta/client"
	"pstorage/meta/discovery"
	"pstorage/meta/metapb"
)

// Configure sets parameters of a cluster whose metadata servers are on this machine's loopback.
func (c *Cluster) Configure(ctx context.Context, set map[string]string) error {
	return c.ask(func(meta *client.Client) error {
		_, err := meta.SetConfig(ctx, &metapb.SetConfigRequest{Set: set})
		return err
	})
}

// DeleteSnapshot deletes a snapshot of such a cluster.
func (c *Cluster) DeleteSnapshot(ctx context.Context, id []byte) error {
	return c.ask(func(meta *client.Client) error {
		_, err := meta.DeleteSnapshot(ctx, &metapb.DeleteSnapshotRequest{Id: id})
		return err
	})
}

// SwitchSnapshot switches a volume to one of its snapshots.
func (c *Cluster) SwitchSnapshot(ctx context.Context, path, name string) error {
	return c.ask(func(meta *client.Client) error {
		s, err := meta.OpenSnapshot(ctx, &metapb.OpenSnapshotRequest{Path: path, Name: name, ReadsParent: true, KnowsMasks: true})
		if err == nil {
			_, err = meta.SwitchSnapshot(ctx, &metapb.SwitchSnapshotRequest{Id: s.Snapshot.Id})
		}
		return err
	})
}

// AwaitFile waits until a volume has reached a state. Unlike repeated commands, it hardly disturbs
// a measurement.
func (c *Cluster) AwaitFile(ctx context.Context, path string, limit time.Duration, reached func(*metapb.FileInfo) bool) error {
	return c.ask(func(meta *client.Client) error {
		return eventually.Within(ctx, limit, 50*time.Millisecond, func(ctx context.Context) error {
			f, err := meta.Lookup(ctx, &metapb.LookupRequest{Path: path})
			if err == nil && !reached(f) {
				err = fmt.Errorf("%s has not reached the expected state: %v", path, f)
			}
			return err
		})
	})
}

// MetaAddresses returns the addresses at which the metadata servers serve clients.
func (c *Cluster) MetaAddresses() (addresses []string, err error) {
	for _, raft := range c.mdsAddresses { // the port for clients is the next one
		host, port, err := net.SplitHostPort(raft)
		if err != nil {
			return nil, err
		}
		n, err := strconv.Atoi(port)
		if err != nil {
			return nil, err
		}
		addresses = append(addresses, net.JoinHostPort(host, strconv.Itoa(n+1)))
	}
	return addresses, nil
}

func (c *Cluster) ask(question func(*client.Client) error) (err error) {
	addresses, err := c.MetaAddresses()
	if err != nil {
		return err
	}
	meta, err := client.New(addresses, client.WithNode(discovery.Paths(c.Dir, Name)))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, meta.Close()) }()
	return question(meta)
}

// AddCS creates and starts another chunk server.
func (c *Cluster) AddCS(ctx context.Context) error {
	c.CS = append(c.CS, nil)
	return c.makeCS(ctx, len(c.CS)-1)
}
