package store

import (
	"sync"
	"sync/atomic"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
	"pstorage/meta/rules"
)

var digestBuffers = sync.Pool{New: func() any { return new([]byte) }}

// Digests implements Engine.
func (s *Store) Digests(id chunk.ID, a storeapi.Access, off, length uint32, codes []uint32, digests []chunk.Digest, alone bool) (err error) {
	p := span{off, length}
	buf := digestBuffers.Get().(*[]byte)
	defer digestBuffers.Put(buf)
	if *buf, err = s.read(id, a, p, codes, (*buf)[:0], mode{alone: alone, data: true, compare: true}); err != nil {
		return err
	}
	chunk.Digests(digests, id, p.first(), codes[:p.count()], *buf)
	if a.Frozen {
		for i, code := range codes[:p.count()] {
			if chunk.HasData(code) && digests[i] == (chunk.Digest{}) {
				reportIfCorrupt(s, id, a, p.first()+uint32(i), alone)
				break
			}
		}
	}
	return nil
}

// reportIfCorrupt checks a block again while no request can change it. The reader of a snapshot has
// no lease, so it cannot report the replica itself.
func reportIfCorrupt(s *Store, id chunk.ID, a storeapi.Access, block uint32, alone bool) {
	r, p := s.lookup(id), span{block * chunk.BlockSize, chunk.BlockSize}
	if r == nil || r.reported.Load() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.check(a, useRead) != nil || !p.in(r.blocks) {
		return
	}
	if chain := r.seen(a, alone); readable(chain, p) {
		_ = s.readBlock(r, chain, block, make([]byte, chunk.BlockSize)) // it reports what it finds
	}
}

// Conclusive implements Engine.
func (s *Store) Conclusive(id chunk.ID, off, length uint32) bool {
	r, p := s.lookup(id), span{off, length}
	return r != nil && p.in(chunk.MaxBlocks) && !r.log.ambiguous.overlaps(p)
}

// regionBlocks is the granularity of regions.
const regionBlocks = 1 << 20 / chunk.BlockSize

// regions is a coarse set of a chunk's blocks, safe for concurrent use.
type regions [chunk.MaxBlocks / regionBlocks / 64]atomic.Uint64

func (g *regions) add(block uint32) {
	i := block / regionBlocks
	g[i/64].Or(1 << (i % 64))
}

// reset makes the set full or empty.
func (g *regions) reset(full bool) {
	var word uint64
	if full {
		word = ^word
	}
	for i := range g {
		g[i].Store(word)
	}
}

func (g *regions) overlaps(p span) bool {
	end := p.first() + uint32(p.count())
	for i := p.first() / regionBlocks; i*regionBlocks < end; i++ {
		if g[i/64].Load()&(1<<(i%64)) != 0 {
			return true
		}
	}
	return false
}

// mayShow reports whether a member that has this replica's content may show this code for the
// block. It may if a table that decides is not in memory. Members pack and unpack on their own, so
// each shows data either with its checksum, which a pack does not tell, or as LeastSum (R23pack).
func (l *layer) mayShow(block, code uint32) bool {
	if code == chunk.LeastSum {
		return true
	}
	shown := l.code(block)
	if shown != chunk.Absent {
		return shown == code
	}
	for lower := l.r.chain(l.num - 1); len(lower) > 0 && shown == chunk.Absent; lower = lower[:len(lower)-1] {
		next := lower[len(lower)-1]
		if !next.table.has(block) {
			return true
		}
		shown = next.code(block)
	}
	if shown == chunk.Absent && l.r.pack.exists() {
		return !l.r.file.left.Has(rules.R23pack)
	}
	return shown == code
}
