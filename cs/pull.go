package cs

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
	"pstorage/cs/wire"
	"pstorage/meta/metapb"
)

const (
	// tableStep is how many blocks one comparison with the source covers.
	tableStep = wire.MaxSums
	// runBlocks is the most blocks that one read asks the source for. With smaller reads, hand-overs
	// between threads make a pull a tenth slower.
	runBlocks = 128
	// pullWindow is how many reads of one pull are in flight.
	pullWindow = 4
	// sourceTimeout is how long a pull waits for any answer of its source.
	sourceTimeout = 5 * time.Second
	// maxTorn is how often a pull repeats a read whose data do not match their sums: the source may
	// have been writing the block at that moment.
	maxTorn = 8
)

var errSource = errors.New("the source is not responding")

// sourceFailed: the source cannot be reached or read. Another replica may do.
type sourceFailed struct{ error }

func (e sourceFailed) Unwrap() error { return e.error }

// sourceCorrupt: a block of the source does not match its sum.
type sourceCorrupt struct{ block uint64 }

func (e sourceCorrupt) Error() string {
	return fmt.Sprintf("checksum mismatch in block %d of the source", e.block)
}

// puller copies into a syncing replica the blocks that differ from a source (R7 step 4).
type puller struct {
	a       *attachment
	cmd     uint64
	urgent  bool // a client waits to write the chunk
	inPlace bool // the replica is an unverified member that catches up (catchup.go)
	id      chunk.ID
	version uint64
	layer   uint32
	below   uint32 // number of layers right below that are merged into this one
	blocks  uint32
	conn    *wire.Conn
	limit   *limiter
	moved   atomic.Uint64 // bytes written here
	done    atomic.Uint64 // blocks, of all layers
	torn    int           // reads repeated since the last good one
	load    wire.Load     // of the source

	base    uint64 // see History.Base
	flags   uint8  // of all calls, besides FlagPeer
	maySave int    // how many more colliding blocks are saved before they are replaced

	idle  []*wire.Call    // calls not in flight
	out   int             // calls in flight
	back  chan *wire.Call // answered calls; has room for all, so that completing a call never blocks
	timer *time.Timer
}

// CompleteCalls implements wire.Completer.
func (p *puller) CompleteCalls(batch []*wire.Call) {
	for _, c := range batch {
		p.back <- c
	}
}

// run pulls all layers and makes them durable.
func (p *puller) run(ctx context.Context, m *metapb.Pull) error {
	queue := p.a.s.pulls.slots
	if p.urgent {
		queue = p.a.s.pulls.urgent
		defer p.a.s.throttle.prioritize()()
	}
	if m.Awaited { // the leader limits those
		queue = make(slots, 1)
	}
	free, err := queue.take(ctx)
	if err != nil {
		return err
	}
	defer free()
	if !p.urgent {
		defer p.a.s.throttle.work()()
	}
	release, err := p.connect(ctx, m)
	if err != nil {
		return err
	}
	defer release()
	if err := p.sharePack(ctx, m.Packs, m.Layers); err != nil {
		return err
	}
	if !m.SaveCollisions { // otherwise even clean members may differ
		p.base = p.history().Base(p.version)
	}
	if err := p.follow(ctx, m.Layers, p.pullRange); err != nil {
		return err
	}
	if err := p.noteCleanSource(ctx); err != nil {
		return err
	}
	if !p.urgent {
		synced, err := p.a.s.pulls.syncs.take(ctx)
		if err != nil {
			return err
		}
		defer synced()
		free()
	}
	p.a.enqueue(&metapb.FromServer{Message: &metapb.FromServer_Progress{Progress: &metapb.Progress{Id: p.cmd, Pulled: true}}})
	return p.sync(ctx)
}

// connect prepares the calls to the source.
func (p *puller) connect(ctx context.Context, m *metapb.Pull) (release func(), _ error) {
	conn, release, err := p.a.s.peers.get(ctx, m.SourceAddress, m.Source)
	if err != nil {
		return nil, sourceFailed{err}
	}
	if err := p.a.s.engine.MarkUnlisted(p.id.File, m.Layers); err != nil {
		release()
		return nil, err
	}
	if m.SaveCollisions {
		p.maySave = maxSavedCollisions
	}
	p.conn, p.back = conn, make(chan *wire.Call, pullWindow)
	p.timer = time.NewTimer(sourceTimeout)
	for range pullWindow {
		p.idle = append(p.idle, &wire.Call{Done: p})
	}
	return release, nil
}

// rangeCopier copies the blocks of a range that differ in the layer that is being pulled.
type rangeCopier func(ctx context.Context, first, n uint32) error

// sync makes the replica durable. When the rebuild is cancelled, sync returns without waiting for
// the disk: later commands wait for the rebuild to end (pulls.cancel), and the metadata servers
// wait for those commands, but not for long.
func (p *puller) sync(ctx context.Context) error {
	done := make(chan error, 1)
	p.a.s.wg.Go(func() { done <- p.a.s.engine.SyncReplica(p.id, p.version) })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// follow pulls all layers. The source may merge a layer during the pull. Blocks that were not
// pulled yet then move into another layer, which may have begun only after the list of layers was
// made. Whichever server finds the layer gone reports the layer it was merged into
// (storeapi.ErrMerged), and the pull starts over with that one. Blocks that are here already are
// only compared.
func (p *puller) follow(ctx context.Context, layers []uint32, copyRange rangeCopier) error {
	for {
		err := p.pull(ctx, layers, copyRange)
		var merged storeapi.ErrMerged
		if !errors.As(err, &merged) {
			return err
		}
		for p.out > 0 {
			var c *wire.Call
			if err := p.await(ctx, &c); err != nil {
				return err
			}
			p.idle = append(p.idle, c)
		}
		if err := p.a.s.markGone(p.id.File, p.layer, merged.Into, merged.Into == math.MaxUint32); err != nil {
			return err
		}
	}
}

// pull pulls each layer, or the one it was merged into. The layers merged into it are read as a
// part of it on both servers, so it does not matter which server has merged them already. Lower
// layers come first: blocks that the source moves up meanwhile are pulled twice, and never missed.
func (p *puller) pull(ctx context.Context, layers []uint32, copyRange rangeCopier) error {
	last := uint32(0)
	for _, layer := range p.a.s.engine.Gone(p.id.File).Standing(layers) {
		p.layer, p.below, last = layer, layer-last-1, layer
		for first := uint32(0); first < p.blocks; first += tableStep {
			if err := copyRange(ctx, first, min(tableStep, p.blocks-first)); err != nil {
				return err
			}
		}
	}
	return nil
}

// pullRange pulls the blocks of a range that differ from the source.
func (p *puller) pullRange(ctx context.Context, first, n uint32) error {
	need, err := p.compare(ctx, first, n)
	if err != nil {
		return err
	}
	for i := uint32(0); i < n; {
		if !need[i] {
			i++
			continue
		}
		run := uint32(1)
		for run < runBlocks && i+run < n && need[i+run] {
			run++
		}
		if err := p.fetch(ctx, first+i, run); err != nil {
			return err
		}
		i += run
	}
	for p.out > 0 {
		if err := p.receive(ctx); err != nil {
			return err
		}
	}
	p.done.Add(uint64(n))
	return nil
}

// call prepares an idle call for blocks of the layer at the source.
func (p *puller) call(op wire.Op, first, n uint32) *wire.Call {
	c := p.idle[len(p.idle)-1]
	p.idle = p.idle[:len(p.idle)-1]
	p.out++
	c.Op, c.Flags, c.Chunk, c.Layer, c.Epoch, c.Version = op, wire.FlagPeer|p.flags, p.id, p.layer, uint64(p.below), p.version
	c.Offset, c.Length = first*chunk.BlockSize, n*chunk.BlockSize
	return c
}

// fetch requests blocks from the source. If too many reads are in flight, it first waits for an
// answer.
func (p *puller) fetch(ctx context.Context, first, n uint32) error {
	if len(p.idle) == 0 {
		if err := p.receive(ctx); err != nil {
			return err
		}
	}
	if err := p.pause(ctx, int(n)*chunk.BlockSize, p.limit); err != nil {
		return err
	}
	c := p.call(wire.OpReadLayer, first, n)
	if len(c.Dst) < int(c.Length) {
		c.Dst = make([]byte, max(n, runBlocks)*chunk.BlockSize)
	}
	p.conn.Send([]*wire.Call{c})
	return nil
}

// pause waits until the rate limits allow to move this many bytes.
func (p *puller) pause(ctx context.Context, bytes int, limit *limiter) error {
	if p.urgent {
		return limit.wait(ctx, bytes)
	}
	return p.a.s.throttle.wait(ctx, bytes, p.load, limit)
}

// receive waits for one answer and writes its blocks to the replica.
func (p *puller) receive(ctx context.Context) error {
	var c *wire.Call
	if err := p.await(ctx, &c); err != nil {
		return err
	}
	if c.Err == nil && c.Status == wire.Corrupt && p.torn < maxTorn {
		p.torn++
		p.out++
		p.conn.Send([]*wire.Call{c})
		return p.receive(ctx)
	}
	p.idle = append(p.idle, c)
	if err := p.outcome(c); err != nil {
		return err
	}
	p.torn, p.load = 0, wire.Load(c.Aux0)
	packed := chunk.Pack(c.Codes, c.Dst[:c.Length])
	p.saveCollisions(c, packed)
	if p.inPlace {
		p.moved.Add(uint64(len(packed)))
		return p.a.s.engine.CatchUp(p.id, p.access(), c.Offset, c.Codes, packed)
	}
	n, err := p.a.s.engine.Pull(p.id, p.version, p.layer, p.below, c.Offset, c.Codes, packed)
	p.moved.Add(uint64(n))
	return err
}

// await waits for any call to be answered. After an error, the connection keeps the call's memory.
func (p *puller) await(ctx context.Context, c **wire.Call) error {
	p.timer.Reset(sourceTimeout)
	select {
	case *c = <-p.back:
		p.out--
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-p.timer.C:
		return sourceFailed{errSource}
	}
}

func (p *puller) outcome(c *wire.Call) error {
	if c.Err != nil {
		return sourceFailed{c.Err}
	}
	switch c.Status {
	case wire.OK:
		return nil
	case wire.NoLayer:
		return storeapi.ErrMerged{Into: uint32(c.Aux0)}
	case wire.Corrupt:
		return sourceFailed{sourceCorrupt{c.Aux0}}
	}
	return sourceFailed{fmt.Errorf("the source returned %v (%d) for %v", c.Status, c.Aux0, c.Op)}
}
