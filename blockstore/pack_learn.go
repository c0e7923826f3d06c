package blockstore

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/pack"
	"pstorage/cs/shards"
	"pstorage/cs/wire"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
	"pstorage/meta/rules"
)

const (
	// packViewsSize bounds the memory of a client's packViews.
	packViewsSize = 96 << 20
	// packViewSize estimates one without its index and bitmap.
	packViewSize = 768
	// relearnAfter is how soon a chunk that is read through its replicas is looked at again.
	relearnAfter = 5 * time.Second
	// maxLearners is how many chunks of a volume are looked at at a time.
	maxLearners = 16
	// A client looks at chunks again at most relearnRate times a second, after a burst. On a large
	// volume, most reads would otherwise call the leader if a server is down or views do not fit.
	relearnRate, relearnBurst = 50, 200
)

// packView lets the holder read a chunk's blocks straight from the shards of its pack. That saves a
// hop and nothing else: every replica serves all blocks.
//
// A block that a replica once took from a pack has that content until the holder writes it
// (PackWritten), whichever packs the replicas have by then. So the view starts to note writes, and
// only then asks a replica which blocks it has itself.
type packView struct {
	version uint64   // of the chunk; another one may have lost data
	own     []uint64 // bitmap of the blocks that only the replicas have; nil: none
	words   int      // of a complete bitmap

	// Set before the view is used, and never changed.
	index  *pack.Index
	shards []shardPlace
}

type shardPlace struct {
	vs *volumeServer // nil: the shard is lost
	id chunk.ID
}

// chunkPacks is the part of a chunkState about packs.
type chunkPacks struct {
	view, learning *packView
	askedAt        int64
}

// written notes a write to a range.
func (p *chunkPacks) written(r blockRange) {
	p.view.add(r)
	p.learning.add(r)
}

func (w *packView) add(r blockRange) {
	if w == nil {
		return
	}
	if w.own == nil {
		w.own = make([]uint64, w.words)
	}
	for no := r.first; no <= r.last; no++ {
		w.own[no/64] |= 1 << (no % 64)
	}
}

func (w *packView) isOwn(no uint32) bool { return w.own != nil && w.own[no/64]>>(no%64)&1 != 0 }

// packReader reads a volume's packs directly.
type packReader struct {
	v        *Volume
	wanted   atomic.Bool // the volume's attributes ask for packs
	learners atomic.Int32
}

func (p *packReader) setAttributes(a *metapb.Attributes) {
	p.wanted.Store(packpb.SchemeFor(a.GetEncoding(), a.GetCompression(), 1) != packpb.Scheme{})
}

// noteWrite is called for each write that is issued. ch.mu is held.
func (p *packReader) noteWrite(ch *chunkState, r blockRange) {
	if ch.packs != nil && !p.v.opt.leftOut.Has(rules.PackWritten) {
		ch.packs.written(r)
	}
}

// learnSoon has a chunk's view renewed, unless that was tried lately. ch.mu is held.
func (p *packReader) learnSoon(ch *chunkState, now int64) {
	if !p.wanted.Load() {
		return
	}
	if ch.packs != nil && (ch.packs.learning != nil || now-ch.packs.askedAt < int64(relearnAfter)) {
		return
	}
	if p.learners.Load() >= maxLearners || ch.needs != 0 {
		return
	}
	var from *volumeServer
	for i := range ch.insync {
		if vs := ch.insync[(int(ch.index)+i)%len(ch.insync)]; vs.link.is(linkUp) {
			from = vs
		}
	}
	if from == nil {
		return
	}
	if ch.packs == nil {
		ch.packs = &chunkPacks{}
	} else if !p.v.c.relearning.Allow() {
		return
	}
	w := &packView{version: ch.version, words: int(p.v.chunkSize()/chunk.BlockSize+63) / 64}
	ch.packs.learning, ch.packs.askedAt = w, now
	for _, s := range ch.active {
		if s.write && !p.v.opt.leftOut.Has(rules.PackActive) {
			w.add(s.blockRange)
		}
	}
	p.learners.Add(1)
	p.v.c.wg.Go(func() { // closing the volume must not wait for a server that only has a shard
		defer p.learners.Add(-1)
		p.publish(ch, w, p.learn(ch, w, from))
	})
}

var errNoPack = errors.New("the replica has no pack, or has changed it")

func (p *packReader) learn(ch *chunkState, w *packView, from *volumeServer) error {
	v, blocks := p.v, uint32(p.v.chunkSize()/chunk.BlockSize)
	id, _ := p.ownTable(ch, w, from, 0, 1) // without a pack, the whole table would be in vain
	for first := uint32(0); first < blocks && id != 0; first += wire.MaxSums {
		now, codes := p.ownTable(ch, w, from, first, min(wire.MaxSums, blocks))
		if now != id {
			return errNoPack
		}
		ch.mu.Lock()
		for i, code := range codes {
			if code != chunk.Absent {
				w.add(blockRange{first + uint32(i), first + uint32(i)})
			}
		}
		ch.mu.Unlock()
	}
	if id == 0 {
		return errNoPack
	}
	ctx, cancel := context.WithTimeout(v.ctx, rpcTimeout)
	defer cancel()
	at, err := v.c.meta.GetPack(ctx, &packpb.GetPackRequest{Id: id})
	if err != nil {
		return err
	}
	if err := shards.Check(at); err != nil {
		return err
	}
	w.shards = p.places(at)
	w.index, err = pack.Open(ctx, shards.IdentityOf(at.Pack.Identity), indexReader{v, w})
	return err
}

// ownTable returns the ID of a replica's pack, or 0, and the codes of its own blocks.
func (p *packReader) ownTable(ch *chunkState, w *packView, from *volumeServer, first, n uint32) (uint64, []uint32) {
	var x exchange
	c := x.add(p.v, from, wire.Call{Op: wire.OpOwnTable, Chunk: chunk.ID{File: p.v.file, Index: ch.index}, Layer: p.v.layer.Load(),
		Version: w.version, Offset: first * chunk.BlockSize, Length: n * chunk.BlockSize})
	if x.run(p.v); !x.ok() {
		return 0, nil
	}
	return c.Aux1, c.Codes
}

func (p *packReader) places(at *packpb.Located) []shardPlace {
	places := make([]shardPlace, len(at.Addresses))
	for i, address := range at.Addresses {
		if server := at.Pack.Shards[i].Server; address != "" {
			l := p.v.c.linkTo(server)
			l.setAddress(address)
			l.retry()
			places[i] = shardPlace{&volumeServer{id: server, link: l}, shards.ChunkOf(at.Pack, i)}
		}
	}
	return places
}

// publish replaces a chunk's view, and keeps all views of the client within their limit.
func (p *packReader) publish(ch *chunkState, w *packView, err error) {
	views := &p.v.c.packViews
	ch.mu.Lock()
	if ch.packs.learning = nil; err == nil {
		ch.packs.view = w
	}
	ch.mu.Unlock()
	if err != nil {
		return
	}
	for _, other := range views.Put(ch, ch, packViewSize+8*w.words+w.index.MemorySize()) {
		other.mu.Lock()
		other.packs.view = nil
		other.mu.Unlock()
	}
	if p.v.ctx.Err() != nil { // forgetAll may have run already
		views.Delete(ch)
	}
}

// forgetAll frees the views of a volume that is closed.
func (p *packReader) forgetAll() {
	p.v.table.each(func(ch *chunkState) bool {
		p.v.c.packViews.Delete(ch)
		return true
	})
}

// indexReader implements pack.Shards.
type indexReader struct {
	v    *Volume
	view *packView
}

var errShardAway = errors.New("the shard cannot be read")

// ReadShard implements pack.Shards.
func (r indexReader) ReadShard(_ context.Context, shard int, offset int64, p []byte) error {
	place := r.view.shards[shard]
	if !place.isUp() {
		return errShardAway
	}
	var x exchange
	c := x.add(r.v, place.vs, wire.Call{})
	place.address(c, pack.Request{Offset: offset, Dst: p})
	if x.run(r.v); !hasAllData(c) {
		return errShardAway
	}
	return nil
}
