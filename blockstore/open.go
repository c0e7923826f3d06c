package blockstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
)

// pollLinks is how often Open checks whether a restarting server is back.
const pollLinks = 100 * time.Millisecond

// Open takes the lease of a file and fences its chunk servers (R5). The volume can be used at once.
// Replicas that a crash of the last holder may have left different are reconciled in the
// background, first in the chunks that requests wait for.
func (c *Client) Open(ctx context.Context, path string, opt OpenOptions) (*Volume, error) {
	opt.leftOut = opt.leftOut.With(c.cfg.LeftOut)
	sent := c.leaseNow()
	rep, err := c.meta.Open(ctx, &metapb.OpenRequest{Client: c.me, Path: path, Incoming: opt.Incoming, ReadsParent: true, Initiators: true,
		Lengths: true, SetsLength: opt.SetsLength, File: opt.File, Now: opt.Now, ReadOnly: opt.ReadOnly, Resumes: opt.Resumes,
		Forwards: opt.Forwards, Since: opt.Since, FollowsCopies: true, ChecksDeletion: true, KeepsPromise: true})
	if err != nil {
		c.follow(RouteOf(err).GetProtection())
		return nil, explainRefusal(path, err)
	}
	v, err := c.newVolume(rep, opt)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	if err := c.register(v); err != nil {
		v.cancel()
		v.releaseLease(ctx, false)
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	c.node.grant(&v.lease, sent, rep.LeaseMs) // from here on the node's lease can end it
	if err := v.loadMap(ctx, rep.Servers); err != nil {
		v.cancel()
		c.unregister(v)
		v.releaseLease(ctx, false)
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	if err := v.openParent(ctx, rep.File); err != nil {
		v.cancel()
		c.unregister(v)
		v.releaseLease(ctx, false)
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	v.attachCache(ctx, rep.File)
	v.giveUpLinks()
	v.awaitLinks(ctx)
	v.repairRound()
	if v.lease.lost.Load() {
		v.cancel()
		v.leaveParent()
		v.detachCache(false)
		c.unregister(v)
		return nil, fmt.Errorf("open %s: %w", path, block.ErrLostLease)
	}
	v.wg.Go(v.repairLoop)
	v.wg.Go(v.cleanLoop)
	for range allocators {
		v.wg.Go(v.alloc.run)
	}
	v.flatten.volumeOpened()
	if !opt.brief {
		if err := v.settleLengthSoon(ctx, rep.File); err != nil {
			return nil, fmt.Errorf("open %s: %w", path, errors.Join(err, v.Close()))
		}
	}
	v.mayChange.Store(true)
	v.log.Info("volume opened", "size", v.Size(), "servers", len(v.allServers()))
	return v, nil
}

// DataEpoch returns the number for OpenOptions.Resumes. It is that which the options named only if
// no other client can have changed the file since (R18).
func (v *Volume) DataEpoch() uint64 { return v.dataEpoch }

func (c *Client) newVolume(rep *metapb.OpenReply, opt OpenOptions) (*Volume, error) {
	info := rep.File
	size := info.GetEffective().GetChunkSize()
	if info == nil || rep.Epoch == 0 || len(info.Layers) == 0 || size < 1<<20 || size&(size-1) != 0 || size > 1<<28 {
		return nil, fmt.Errorf("the metadata servers returned an invalid description: %v", rep)
	}
	v := &Volume{c: c, path: info.Path, file: info.Id, epoch: rep.Epoch, dataEpoch: cmp.Or(rep.DataEpoch, rep.Epoch),
		shift: shiftOf(size), opt: opt, wasClean: rep.WasClean,
		drained: make(chan struct{}, 1), repairWork: make(chan struct{}, 1), cleanWork: make(chan struct{}, 1)}
	v.minReplicas.Store(int32(max(info.Effective.ReplicasMin, 1)))
	v.log = c.log.With("volume", v.path, "epoch", v.epoch)
	v.batches.New = func() any { return new(batch) }
	v.requests.New = func() any { return &request{v: v} }
	v.fragments.New = func() any { return new(fragment) }
	v.layer.Store(info.Layers[len(info.Layers)-1])
	v.gate.progress = make(chan struct{}, 1)
	v.flusher.v, v.flusher.since = v, c.ends.Load()
	v.flatten.v, v.flatten.space.v, v.flatten.wanted = v, v, info.Flattening && !opt.brief
	v.packs.v = v
	v.packs.setAttributes(info.Effective)
	v.alloc.v, v.alloc.wake = v, make(chan struct{}, 1)
	v.spaceWaits.v, v.spaceWaits.wake = v, make(chan struct{}, 1)
	v.throttle.wake = make(chan struct{}, 1)
	v.setLimits(info.Effective)
	v.writeCache.open(rep)
	v.servers.Store(new([]*volumeServer))
	v.size.Store(deviceSize(info, opt))
	v.losses.file.Store(info.Losses)
	v.sharing.info.Store(info)
	v.ctx, v.cancel = context.WithCancel(context.Background())
	v.patience, v.hurry = context.WithCancel(v.ctx)
	v.filler.ctx, v.filler.cancel = context.WithCancel(v.ctx)
	return v, nil
}

func (c *Client) register(v *Volume) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return ErrClientClosed
	}
	c.volumes[v] = struct{}{}
	if c.stopOrders == nil && !v.opt.brief {
		ctx, cancel := context.WithCancel(c.ctx)
		c.stopOrders = cancel
		c.wg.Go(func() { c.takeOrders(ctx) })
	}
	return nil
}

func (c *Client) unregister(v *Volume) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.volumes, v)
	if len(c.volumes) == 0 && c.stopOrders != nil {
		c.stopOrders()
		c.stopOrders = nil
	}
}

// loadMap reads the whole chunk map.
func (v *Volume) loadMap(ctx context.Context, servers []*metapb.Server) error {
	v.addAddresses(servers)
	return v.c.readMap(ctx, v.file, v.applyMaps)
}

// readMap reads a file's whole chunk map, part by part.
func (c *Client) readMap(ctx context.Context, file uint64, take func([]*metapb.Chunk, []*metapb.Server)) error {
	for from, more := uint32(0), true; more; {
		rep, err := c.getChunks(ctx, &metapb.GetChunksRequest{File: file, From: from, Limit: mapBatch})
		if err != nil {
			return err
		}
		take(rep.Chunks, rep.Servers)
		if more = rep.More && len(rep.Chunks) > 0; more {
			from = rep.Chunks[len(rep.Chunks)-1].Index + 1
		}
	}
	return nil
}

// getChunks asks where chunks are. It applies the reply's rules for connections before the caller
// dials a chunk server: a client without a lease learns them in no other way.
func (c *Client) getChunks(ctx context.Context, in *metapb.GetChunksRequest) (*metapb.GetChunksReply, error) {
	in.ChecksDeletion = true
	rep, err := c.meta.GetChunks(ctx, in)
	if err == nil {
		c.follow(rep.Protection)
	}
	return rep, err
}

// addAddresses takes the addresses of servers that have replicas of the volume, or may get some.
func (v *Volume) addAddresses(servers []*metapb.Server) {
	for _, s := range servers {
		if vs := v.server(s.Id); vs != nil {
			vs.link.setAddress(s.Address)
			vs.dropped.Store(s.State == metapb.Server_DROPPED)
		}
	}
	v.c.rememberServers(servers)
}

// server returns a server if the volume knows it already, else nil.
func (v *Volume) server(id uint32) *volumeServer {
	for _, vs := range v.allServers() {
		if vs.id == id {
			return vs
		}
	}
	return nil
}

// serversOf returns the servers with these ids. A server that is new to the volume is not fenced
// yet. It counts as dirty, as an earlier holder's writes there may not be on stable storage.
func (v *Volume) serversOf(ids []uint32) []*volumeServer {
	out := make([]*volumeServer, len(ids))
	for i, id := range ids {
		if out[i] = v.server(id); out[i] == nil {
			out[i] = v.addServer(id)
		}
	}
	return out
}

func (v *Volume) addServer(id uint32) *volumeServer {
	v.serversMu.Lock()
	defer v.serversMu.Unlock()
	if vs := v.server(id); vs != nil {
		return vs
	}
	vs := &volumeServer{id: id, link: v.c.linkTo(id)}
	vs.dirty.Store(true)
	list := append(append([]*volumeServer(nil), v.allServers()...), vs)
	v.servers.Store(&list)
	return vs
}

// giveUpLinks has nobody wait for servers that are down, as the metadata servers have just said.
func (v *Volume) giveUpLinks() {
	for _, vs := range v.allServers() {
		if !v.c.reportedUp(vs.id) {
			vs.link.giveUp()
		}
	}
}

// awaitLinks waits for a short time until all servers that are said to be up are connected. So a
// server that is just restarting is not dropped, and need not be rebuilt.
func (v *Volume) awaitLinks(ctx context.Context) {
	for end := v.c.now() + int64(admissionGrace); v.c.now() < end && ctx.Err() == nil; v.sleep(pollLinks) {
		waits := false
		for _, vs := range v.allServers() {
			if !vs.link.is(linkUp) && v.c.reportedUp(vs.id) {
				waits = true
				vs.link.retry()
			}
		}
		if !waits {
			return
		}
	}
}
