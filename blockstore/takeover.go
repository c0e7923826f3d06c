package blockstore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

// reachTimeout is how long a takeover tries to reach the chunk servers before it takes the lease.
const reachTimeout = 5 * time.Second

var (
	// errUnreachable: the takeover did not begin.
	errUnreachable = errors.New("a chunk server that holds replicas of the volume is unreachable")
	// errServersDown: the takeover has done all that is possible now.
	errServersDown = errors.New("some chunks are waiting for offline chunk servers; the others have been reconciled")
)

// TakeOver returns the function with which the metadata servers' recovery takes over volumes that a
// client has left unclean. It opens the volume with the given identity, does what each new holder
// does (R5), and closes it. cfg configures the client, except for the metadata servers and the
// identity, which come with each call.
func TakeOver(cfg Config) func(ctx context.Context, meta metapb.MetaClient, as *metapb.Client, file *metapb.FileInfo) error {
	return func(ctx context.Context, meta metapb.MetaClient, as *metapb.Client, file *metapb.FileInfo) error {
		return asLeader(ctx, cfg, meta, as, func(c *Client) error { return c.takeOver(ctx, file) })
	}
}

// asLeader calls do with a client that works for the leading metadata server.
func asLeader(ctx context.Context, cfg Config, meta metapb.MetaClient, as *metapb.Client, do func(*Client) error) error {
	cfg.Meta, cfg.Host, cfg.Registry = meta, as.Host, nil
	cfg.Identity = Identity{ID: [16]byte(as.Id), Incarnation: as.Incarnation}
	c, err := New(cfg)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, c.cancel)() // ends all calls in flight
	return errors.Join(do(c), c.Close())
}

func (c *Client) takeOver(ctx context.Context, file *metapb.FileInfo) error {
	if err := c.awaitServers(ctx, file); err != nil {
		return err
	}
	v, err := c.Open(ctx, file.Path, OpenOptions{ReadOnly: true, File: file.Id, brief: true})
	if err != nil {
		return err
	}
	var unreconciled []uint32
	for !v.reconciled.Load() && unreconciled == nil && !v.lease.lost.Load() && ctx.Err() == nil {
		v.sleep(pollLinks)
		unreconciled = v.unreconciledDown()
	}
	if v.reconciled.Load() && ctx.Err() == nil {
		err = v.settleLengthSoon(ctx, file)
	}
	v.cleanAll(ctx) // Close does so too, but gives up sooner
	switch {
	case ctx.Err() != nil:
		v.loseLease(context.Cause(ctx).Error()) // Close must not wait for anything
	case unreconciled != nil && !v.lease.lost.Load():
		held := &metapb.Held{File: v.file, Epoch: v.epoch, Unreconciled: unreconciled} // the lease may not have been renewed with this list yet
		_, err = c.meta.Renew(ctx, &metapb.RenewRequest{Client: c.me, Held: []*metapb.Held{held}})
		err = errors.Join(errServersDown, err)
		v.loseLease(errServersDown.Error())
	}
	return errors.Join(err, v.Close())
}

// unreconciledDown returns the chunks that are not reconciled (R5), if each has a replica on a
// server that is said to be down; else nil.
func (v *Volume) unreconciledDown() []uint32 {
	unreconciled := v.unreconciled.Load()
	if unreconciled == nil {
		return nil
	}
	for _, index := range *unreconciled {
		down := false
		ch := v.table.get(index)
		ch.mu.Lock()
		ch.members(func(vs *volumeServer) { down = down || !v.c.reportedUp(vs.id) })
		ch.mu.Unlock()
		if !down {
			return nil
		}
	}
	return *unreconciled
}

// awaitServers waits until all servers with replicas of the file are connected, except for those
// that the metadata servers know to be down. Otherwise the takeover would have a server's replicas
// dropped because this one machine cannot reach it, though no user waits for the volume. Also,
// taking the lease in vain would end the rebuilds of the file.
func (c *Client) awaitServers(ctx context.Context, file *metapb.FileInfo) error {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	servers, err := c.holders(ctx, file.Id)
	if err != nil {
		return err
	}
	for id := range servers {
		for l := c.linkTo(id); !l.is(linkUp) && c.reportedUp(id); {
			l.retry()
			if !retry.Wait(ctx.Done(), pollLinks) {
				return fmt.Errorf("%w: %d", errUnreachable, id)
			}
		}
	}
	return nil
}

// holders returns the chunk servers that have replicas of a file.
func (c *Client) holders(ctx context.Context, file uint64) (map[uint32]bool, error) {
	servers := map[uint32]bool{}
	err := c.readMap(ctx, file, func(chunks []*metapb.Chunk, known []*metapb.Server) {
		c.rememberServers(known)
		for _, m := range chunks {
			for _, id := range append(m.Insync, m.Syncing...) {
				servers[id] = true
			}
		}
	})
	return servers, err
}
