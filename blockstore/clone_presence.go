package blockstore

import (
	"container/list"
	"context"
	"sync"

	"pstorage/blockstore/block"
	"pstorage/cs/chunk"
	"pstorage/cs/wire"
)

// maxPresences bounds how many presence sets a client caches. Each takes up to 2 KiB, for 64 MiB of
// one snapshot.
const maxPresences = 8192

// presence is the set of blocks that a snapshot's own file has in a part of a chunk, in the
// snapshot's layer or below. It never changes. With it, a request goes straight to the snapshot
// that has the block, however many clones are in between. A damaged table adds blocks to the set,
// so the reply to the read decides.
type presence []uint64

type presenceKey struct {
	s           *Snapshot
	index, part uint32
}

type presenceEntry struct {
	key presenceKey
	p   presence
}

// presences caches the sets that were used last.
type presences struct {
	mu    sync.Mutex
	known map[presenceKey]*list.Element
	order list.List // of *presenceEntry, used last first
}

func (c *presences) get(key presenceKey) (presence, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.known[key]
	if e == nil {
		return nil, false
	}
	c.order.MoveToFront(e)
	return e.Value.(*presenceEntry).p, true
}

func (c *presences) put(key presenceKey, p presence) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.known[key] != nil {
		return // another goroutine has asked too
	}
	if c.known == nil {
		c.known = map[presenceKey]*list.Element{}
	}
	c.known[key] = c.order.PushFront(&presenceEntry{key, p})
	if c.order.Len() > maxPresences {
		c.drop(c.order.Back())
	}
}

// drop removes an entry. mu is held.
func (c *presences) drop(e *list.Element) {
	delete(c.known, e.Value.(*presenceEntry).key)
	c.order.Remove(e)
}

// forget removes the sets of a closed snapshot.
func (c *presences) forget(s *Snapshot) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, e := range c.known {
		if key.s == s {
			c.drop(e)
		}
	}
}

// presenceKey returns the key of the set for an offset of the volume.
func (s *Snapshot) presenceKey(at int64) presenceKey {
	return presenceKey{s, uint32(at >> s.shift), s.blockInChunk(at) / wire.MaxSums}
}

func (s *Snapshot) blockInChunk(at int64) uint32 { return uint32(at&(1<<s.shift-1)) / block.Size }

// knownBlocks returns the blocks that a read takes from the snapshot's own file in the unit around
// an offset, if the client knows them. The chunk exists. Without a parent, these are all blocks,
// because the absent ones read as zeros.
func (s *Snapshot) knownBlocks(at int64) (has wire.BlockSet, known bool) {
	if s.parent == nil {
		return allBlocks, true
	}
	p, known := s.c.presences.get(s.presenceKey(at))
	return unitOf(p, s.blockInChunk(at)%wire.MaxSums), known
}

// ownBlocks is knownBlocks for any chunk. It reads the table if necessary.
func (s *Snapshot) ownBlocks(ctx context.Context, at int64) (wire.BlockSet, error) {
	key := s.presenceKey(at)
	if s.chunk(key.index) == nil {
		return wire.BlockSet{}, nil
	}
	if has, known := s.knownBlocks(at); known {
		return has, nil
	}
	size := min(wire.MaxSums, uint32(1)<<s.shift/block.Size)
	w := wire.Call{Op: wire.OpTable, Offset: key.part * wire.MaxSums * block.Size, Length: size * block.Size}
	if _, err := s.ask(ctx, key.index, &w); err != nil {
		return wire.BlockSet{}, err
	}
	p := make(presence, (size+63)/64)
	for i, code := range w.Codes {
		if code != chunk.Absent {
			p[i/64] |= 1 << (i % 64)
		}
	}
	s.c.presences.put(key, p)
	return unitOf(p, s.blockInChunk(at)%wire.MaxSums), nil
}
