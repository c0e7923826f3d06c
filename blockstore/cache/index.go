package cache

import (
	"iter"
	"math/bits"

	"pstorage/blockstore/block"
)

// maxSweep is how many slots a clock looks at to find one to evict. It bounds how long the lock is
// held.
const maxSweep = 1024

// blocks is a set of the blocks of a slot.
type blocks uint16

func (b blocks) first() int { return bits.TrailingZeros16(uint16(b)) }

func (b blocks) count() int { return bits.OnesCount16(uint16(b)) }

// firstRun returns the first blocks of the set that follow each other without a gap.
func (b blocks) firstRun() blocks { return b &^ (b + b&-b) }

// units yields the units of SlotSize that a range of bytes touches, each with the blocks that it
// touches there.
func units(offset, length int64) iter.Seq2[uint64, blocks] {
	return func(yield func(uint64, blocks) bool) {
		for at, end := offset/block.Size, (offset+length+block.Size-1)/block.Size; at < end; {
			in := at % slotBlocks
			n := min(end-at, slotBlocks-in)
			if !yield(uint64(at/slotBlocks), blocks(uint32(1)<<n-1)<<in) {
				return
			}
			at += n
		}
	}
}

// key names what a slot stands for.
type key struct {
	generation uint64 // its number; 0: the slot is empty
	unit       uint64 // offset in the volume, in units of SlotSize
}

// slot is the state of one slot. It has no pointers, so the garbage collector need not look at the
// millions that there may be.
type slot struct {
	key
	valid   blocks // may be read
	writing blocks // the SSD is writing them
	pending blocks // those of writing that become valid then, as they were not invalidated meanwhile
	readers uint8  // hits that have not ended
	used    bool   // read since the clock's hand last passed
}

// area is a range of slots with a clock of its own.
type area struct{ first, size, hand uint32 }

// index says which blocks the slots have.
type index struct {
	slots       []slot
	sums        [][slotBlocks]uint32 // by slot; nil: blocks have no checksums
	places      map[key]uint32
	generations map[uint64]*generation // those that have not ended, by number
	last        uint64                 // the number of the newest generation
	boot, main  area
}

func newIndex(slots uint32, checksums bool) index {
	boot := slots / bootShare
	x := index{slots: make([]slot, slots), places: map[key]uint32{}, generations: map[uint64]*generation{},
		boot: area{size: boot}, main: area{first: boot, size: slots - boot}}
	if checksums {
		x.sums = make([][slotBlocks]uint32, slots)
	}
	return x
}

func (x *index) size() uint32 { return uint32(len(x.slots)) }

// victim returns a slot of an area that may be evicted, if it finds one soon.
func (x *index) victim(a *area) (place uint32, found bool) {
	for range min(2*a.size, maxSweep) {
		place, a.hand = a.first+a.hand, (a.hand+1)%a.size
		switch s := &x.slots[place]; {
		case s.readers > 0 || s.writing != 0:
		case s.used && s.valid != 0 && x.generations[s.generation] != nil:
			s.used = false
		default:
			return place, true
		}
	}
	return 0, false
}

// assign gives an empty slot to a unit of a volume.
func (x *index) assign(place uint32, g *generation, unit uint64) {
	k := key{g.number, unit}
	x.slots[place], x.places[k] = slot{key: k}, place
	g.slots++
}

// evict empties a slot. A volume that is not attached is forgotten with its last slot.
func (c *Cache) evict(place uint32) {
	s := &c.index.slots[place]
	delete(c.index.places, s.key)
	if g := c.index.generations[s.generation]; g != nil {
		if g.slots--; g.slots == 0 && g.holder == nil {
			c.end(g)
		}
	}
	*s = slot{}
}
