package blockstore

import (
	"slices"
	"sync"

	"pstorage/cs/chunk"
	"pstorage/cs/pack"
	"pstorage/cs/wire"
	"pstorage/meta/packpb"
)

const (
	// maxPackCalls is the most calls for one fragment. A replica combines more at less cost.
	maxPackCalls = 24
	// maxInlineExpansion is the most blocks that a connection's goroutine decompresses itself.
	maxInlineExpansion = 8
)

// packPlan is a read of a fragment from the shards of a pack, and from a replica for the rest.
type packPlan struct {
	pack.Plan
	view  *packView
	codes []uint32
	own   []blockRange
}

var packPlans = sync.Pool{New: func() any { return new(packPlan) }}

func (s shardPlace) isUp() bool { return s.vs != nil && s.vs.link.is(linkUp) }

// address makes a call read a shard. A complete shard never changes, so that takes no lease.
func (s shardPlace) address(c *call, r pack.Request) {
	c.Op, c.Flags, c.Data, c.Sums = wire.OpRead, wire.FlagFrozen, nil, nil
	c.Chunk, c.Layer, c.Epoch, c.Version = s.id, packpb.ShardLayer, 0, packpb.ShardComplete
	c.Offset, c.Length, c.Dst, c.Skip = uint32(r.Offset), uint32(len(r.Dst)), r.Dst, wire.BlockSet{}
}

func hasAllData(c *call) bool { return c.succeeded() && chunk.HasData(slices.Min(c.Codes)) }

// read sends the calls for a fragment if its chunk has a view, and reports whether it has. ch.mu is
// held.
func (p *packReader) read(b *batch, ch *chunkState, f *fragment, replica *volumeServer) bool {
	if f.kind != kindRead || f.viaReplica || ch.packs == nil && !p.wanted.Load() {
		return false
	}
	if ch.packs == nil || ch.packs.view == nil || ch.packs.view.version != ch.version {
		p.learnSoon(ch, b.now)
		return false
	}
	plan := packPlans.Get().(*packPlan)
	if plan.view = ch.packs.view; !p.plan(b, ch, f, plan) {
		plan.release()
		return false
	}
	f.plan = plan
	f.makeCalls(len(plan.Requests) + len(plan.own))
	f.pending.Store(int32(len(f.calls)))
	for i, r := range plan.Requests {
		place := plan.view.shards[r.Shard]
		place.address(&f.calls[i], r)
		p.send(b, f, &f.calls[i], place.vs)
	}
	data := p.v.window(f).data
	for i, r := range plan.own {
		c := &f.calls[len(plan.Requests)+i]
		p.v.address(f, c)
		c.Op, c.Data, c.Sums, c.Skip = wire.OpRead, nil, nil, wire.BlockSet{}
		c.Offset, c.Length = r.first*chunk.BlockSize, (r.last-r.first+1)*chunk.BlockSize
		c.Dst = data[(r.first-f.first)*chunk.BlockSize:][:c.Length]
		p.send(b, f, c, replica)
	}
	return true
}

func (p *packReader) send(b *batch, f *fragment, c *call, vs *volumeServer) {
	c.fragment, c.Done, c.Team = f, p, f.q.pool
	c.begin(vs, int64(c.Length), false)
	c.timing = vs.link.reads.begin(b.now, int64(c.Length))
	b.add(vs.link, &c.Call)
}

// plan reports whether a fragment is better read directly.
func (p *packReader) plan(b *batch, ch *chunkState, f *fragment, plan *packPlan) bool {
	data, layer := p.v.window(f).data, p.v.layer.Load()
	health := plan.view.health(b.now)
	if health.down|health.slow != 0 {
		p.learnSoon(ch, b.now) // the shard may have been rebuilt elsewhere
	}
	err := plan.prepare(f.blockRange, layer, data, health.down)
	if plan.readsAny(health.suspect) {
		plan.probe(b)
	}
	if plan.readsAny(health.slow) {
		err = plan.prepare(f.blockRange, layer, data, health.down|health.slow)
	}
	if err != nil || len(plan.Requests) == 0 || len(plan.Requests)+len(plan.own) > maxPackCalls {
		return false
	}
	for i, code := range plan.codes {
		if code == chunk.Lost || code == chunk.Absent && p.v.parent.Load() != nil {
			return false
		}
		if !chunk.HasData(code) {
			clear(data[i*chunk.BlockSize:][:chunk.BlockSize])
		}
	}
	return true
}

// prepare plans the read of a range without the missing shards.
func (plan *packPlan) prepare(r blockRange, layer uint32, data []byte, missing uint32) error {
	plan.codes, plan.own, plan.Missing = plan.codes[:0], plan.own[:0], missing
	for no := r.first; no <= r.last; no++ {
		code, n := uint32(chunk.Absent), len(plan.own)
		if plan.view.isOwn(no) {
			if code = chunk.LeastSum; n > 0 && plan.own[n-1].last == no-1 {
				plan.own[n-1].last = no
			} else {
				plan.own = append(plan.own, blockRange{no, no})
			}
		}
		plan.codes = append(plan.codes, code)
	}
	return plan.Prepare(plan.view.index, pack.Span{Highest: layer}, r.first, plan.codes, data)
}

func (plan *packPlan) release() {
	plan.Reset()
	plan.view = nil
	packPlans.Put(plan)
}

// CompleteCalls implements wire.Completer.
func (p *packReader) CompleteCalls(calls []*wire.Call) {
	v := p.v
	b := v.newBatch()
	for _, w := range calls {
		c := w.Owner.(*call)
		c.end()
		c.timing.end(b.now, c.succeeded())
		switch f := c.fragment; {
		case f.pending.Add(-1) != 0:
		case f.plan.Compressed() <= maxInlineExpansion:
			p.complete(b, f)
		default:
			v.wg.Go(func() {
				b := v.newBatch()
				p.complete(b, f)
				v.finishBatch(b)
			})
		}
	}
	v.finishBatch(b)
}

// complete ends a fragment whose calls are all answered. After any failure, a replica serves it,
// and deals with the cause.
func (p *packReader) complete(b *batch, f *fragment) {
	plan, ch := f.plan, f.ch
	shardsRead, ownRead := true, true
	for i := range f.calls {
		if c := &f.calls[i]; i < len(plan.Requests) {
			shardsRead = shardsRead && hasAllData(c)
		} else {
			ownRead = ownRead && c.succeeded() && !slices.Contains(c.Codes, chunk.Absent)
		}
	}
	done := shardsRead && ownRead && plan.Finish() == nil
	if done {
		f.copyOut()
	}
	var ready fragmentList
	ch.mu.Lock()
	defer ch.mu.Unlock()
	if !shardsRead && ch.packs.view == plan.view {
		ch.packs.view = nil // the pack has probably been replaced
	}
	f.plan = nil
	plan.release()
	if f.viaReplica = !done; done {
		p.v.finishFragment(b, ch, f, &ready)
	} else {
		ready.push(f)
	}
	p.v.issueAll(b, ch, &ready)
}
