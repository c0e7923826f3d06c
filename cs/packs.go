package cs

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/cs/packer"
	"pstorage/cs/shards"
	"pstorage/cs/wire"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
	"pstorage/meta/rules"
)

// While clients are busy, an order rests so many times as long as it has worked. A conversion can
// wait longer than a rebuild, during which a pack survives fewer failures.
const (
	rebuildRest    = 5
	conversionRest = 10
)

// packs is the server's part in erasure coding and compression.
type packs struct {
	links  shardLinks
	reader *shards.Reader
	packer *packer.Packer
	end    context.CancelFunc
}

// open must precede the store, which needs the reader.
func (p *packs) open(meta metapb.ChunkServersClient, left rules.Set) {
	var ctx context.Context
	ctx, p.end = context.WithCancel(context.Background())
	p.reader = shards.NewReader(ctx, &p.links, func(ctx context.Context, in *packpb.GetPackRequest) (*packpb.Located, error) {
		return meta.LocatePack(ctx, in)
	})
	p.reader.LeftOut = left
}

func (p *packs) close() {
	if p.reader != nil {
		p.end()
		p.reader.Wait()
	}
}

// shardLinks keeps a connection to each server from which shards were read. It implements
// shards.Network.
type shardLinks struct {
	peers *peers
	held  sync.Map // chunk server -> *shardLink
}

type shardLink struct {
	address string
	conn    *wire.Conn
	release func()
}

func (l *shardLinks) get(ctx context.Context, server uint32, address string) (*wire.Conn, error) {
	if old, ok := l.held.Load(server); ok {
		if link := old.(*shardLink); link.address == address && link.conn.Err() == nil {
			return link.conn, nil
		}
	}
	conn, release, err := l.peers.get(ctx, address, server)
	if err != nil {
		return nil, err
	}
	if old, ok := l.held.Swap(server, &shardLink{address, conn, release}); ok {
		old.(*shardLink).release()
	}
	return conn, nil
}

// Call implements shards.Network.
func (l *shardLinks) Call(ctx context.Context, server uint32, address string, c *wire.Call) error {
	conn, err := l.get(ctx, server, address)
	if err != nil {
		return err
	}
	back, sent := make(answer, 1), time.Now()
	c.Done = back
	conn.Send([]*wire.Call{c})
	select {
	case <-back:
		return c.Err
	case <-ctx.Done():
		go abandon(conn, back, sourceTimeout-time.Since(sent))
		return context.Cause(ctx)
	}
}

// abandon closes a connection unless a call is answered in time. Calls to a machine that has
// vanished would otherwise pile up, and its successor would never be dialed.
func abandon(conn *wire.Conn, back answer, wait time.Duration) {
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-back:
	case <-timer.C:
		conn.Close(errSilent)
	}
}

// startPack carries out an order about a pack, and sends the Result when that is done.
func (a *attachment) startPack(cmd uint64, order *packpb.Order) {
	a.merges.Go(func() {
		var moved atomic.Uint64
		defer a.reportProgress(cmd, new(atomic.Uint64), &moved)()
		a.s.pulls.limit.set(order.BytesPerSecond)
		pace := a.packPace(restOf(order))
		out, err := a.s.packs.packer.Do(a.ctx, order, func(bytes int) error {
			moved.Add(uint64(bytes))
			return pace(bytes)
		})
		r := &metapb.Result{Id: cmd, Pack: out, MovedBytes: moved.Load()}
		if err != nil {
			r.Error = err.Error() // the leader logs it
		}
		a.s.merger.wanted() // the order's layers may have shown that some are gone
		a.enqueue(&metapb.FromServer{Message: &metapb.FromServer_Result{Result: r}})
	})
}

func restOf(order *packpb.Order) time.Duration {
	switch rebuild := order.GetRebuild(); {
	case rebuild == nil:
		return conversionRest
	case rebuild.Urgent:
		return 0
	}
	return rebuildRest
}

// packPace rests in proportion to the time worked while clients are busy. The throttle of rebuilds
// counts bytes, which underrates the processor time of decoding and hashing.
func (a *attachment) packPace(rest time.Duration) packer.Pace {
	var since atomic.Pointer[time.Time]
	resume := func() { now := time.Now(); since.Store(&now) }
	resume()
	return func(bytes int) error {
		defer resume()
		delay := a.s.pulls.limit.reserve(bytes)
		if a.s.throttle.busy() {
			delay = max(delay, min(rest*time.Since(*since.Load()), time.Second))
		}
		if err := awaitTurn(a.ctx, delay); err != nil {
			return err
		}
		return a.ctx.Err()
	}
}
