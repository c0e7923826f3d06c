package cache

import (
	"time"

	"pstorage/meta/rules"
)

// ID tells a file from all others, of any cluster.
type ID struct {
	Cluster [16]byte
	File    uint64
	Created int64 // Unix time
}

// Lease is what the metadata servers said of a file when they granted its lease.
type Lease struct {
	Epoch  uint64
	Losses uint64 // how often the file has lost writes that were not flushed
}

// follows reports whether a file is sure to be as the holder of an earlier lease left it.
func (l Lease) follows(earlier Lease) bool {
	return l.Epoch == earlier.Epoch+1 && l.Losses == earlier.Losses
}

// generation is a time in which this cache has seen every change of a volume. Ending it forgets all
// of the volume's blocks at once.
type generation struct {
	number uint64
	id     ID
	lease  Lease   // the last one
	holder *Volume // nil: it was detached clean
	slots  int
}

// Volume is the cache's view of an open volume. Its methods never wait for the SSD. The caller must
// not invalidate a range while it has a read of it in progress, from Lookup until Fill or the end
// of that read.
type Volume struct {
	c *Cache

	// Guarded by Cache.mu.
	generation *generation // nil: detached, or replaced by a later lease
	streams    streams
	bootUntil  time.Time
	bootSlots  int // of the boot area, that it may still take
}

// Attach begins to cache a volume whose lease the caller has just got, and has not written to yet.
// A Volume of an earlier lease finds nothing from then on.
func (c *Cache) Attach(id ID, lease Lease) *Volume {
	c.mu.Lock()
	defer c.mu.Unlock()
	v := &Volume{c: c, bootUntil: time.Now().Add(bootTime), bootSlots: bootSlots(c.index.boot.size)}
	g := c.volumes[id]
	switch {
	case g == nil:
		g = c.newGeneration(id)
	case g.holder != nil && g.lease.Epoch > lease.Epoch: // the caller has lost its lease already
		return v
	case g.holder != nil, !lease.follows(g.lease) && !c.leftOut.Has(rules.CacheEpoch):
		c.end(g)
		g = c.newGeneration(id)
	}
	g.lease, g.holder, v.generation = lease, v, g
	return v
}

// newGeneration begins a generation of a volume that has none. mu is held.
func (c *Cache) newGeneration(id ID) *generation {
	c.index.last++
	g := &generation{number: c.index.last, id: id}
	c.volumes[id], c.index.generations[g.number] = g, g
	return g
}

// end ends a generation. mu is held.
func (c *Cache) end(g *generation) {
	delete(c.volumes, g.id)
	delete(c.index.generations, g.number)
	if g.holder != nil {
		g.holder.generation = nil
	}
}

// Detach ends the use of the volume. clean: everything is flushed, and the lease was held until it
// was given back. Only then are the blocks kept for the next lease.
func (v *Volume) Detach(clean bool) {
	v.c.mu.Lock()
	defer v.c.mu.Unlock()
	g := v.generation
	if g == nil {
		return
	}
	g.holder, v.generation = nil, nil
	if !clean || g.slots == 0 {
		v.c.end(g)
	}
}

// Invalidate forgets the blocks that a range of bytes touches, also those that are being written to
// the SSD.
func (v *Volume) Invalidate(offset, length int64) {
	c := v.c
	c.mu.Lock()
	defer c.mu.Unlock()
	g := v.generation
	if g == nil || g.slots == 0 || c.leftOut.Has(rules.CacheWrite) {
		return
	}
	for unit, touched := range units(offset, length) {
		if place, ok := c.index.places[key{g.number, unit}]; ok {
			s := &c.index.slots[place]
			s.valid &^= touched
			s.pending &^= touched
		}
	}
}

// Drop forgets all blocks of the volume, also those of reads that have missed and not been filled
// yet.
func (v *Volume) Drop() {
	v.c.mu.Lock()
	defer v.c.mu.Unlock()
	old := v.generation
	if old == nil {
		return
	}
	v.c.end(old)
	g := v.c.newGeneration(old.id)
	g.lease, g.holder, v.generation = old.lease, v, g
}
