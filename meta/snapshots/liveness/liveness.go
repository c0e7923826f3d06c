// Package liveness describes which blocks of a deleted snapshot can still be read. The leader
// (meta/snapshots/consolidate) asks for that, and its own client (blockstore) measures it.
//
// A block is dead if every reader of the snapshot has it in a higher layer. It then stays dead,
// because a layer never gives up a flushed block, and a deleted snapshot gets no new readers.
package liveness

import (
	"context"
	"sync/atomic"

	"pstorage/meta/metapb"
)

// Level is the layers of a file up to one.
type Level struct {
	File  uint64
	Layer uint32
}

// Query asks for the dead blocks of a level.
type Query struct {
	Level
	Size  uint64
	Above uint32 // the layers up to this one stay for an earlier snapshot, and do not count
	// Readers has, for each volume or snapshot that reads from the level, the levels in between.
	Readers [][]Level
	Exact   bool // blocks will be freed, so data is read where the tables are not enough (CopyTables)
}

// Compactor reads and writes data for the leader, as a client with the identity as.
type Compactor interface {
	// Measure reads the block tables of a level and its readers.
	Measure(ctx context.Context, meta metapb.MetaClient, as *metapb.Client, q Query) (*Map, error)
	// Fill is leader.FillCopy, except that it leaves out dead blocks.
	Fill(ctx context.Context, meta metapb.MetaClient, as *metapb.Client, file *metapb.FileInfo, base []byte, dead *Map, progress *atomic.Int64) error
}

// Usage is the space that a level takes in one replica.
type Usage struct {
	Live, Dead uint64 // bytes
	Damaged    bool   // a live block is lost, so no copy can replace the level
}

// Map records the dead blocks of a level, in up to 32 MiB for each TiB. Nil has none.
type Map struct {
	Usage
	Above uint32         // as in the query
	parts map[int64]part // by offset
}

type part struct {
	live uint64
	dead []byte // a bit for each block; nil: none is dead
}

// Add records a part of a chunk.
func (m *Map) Add(offset int64, u Usage, dead []bool) {
	m.Live, m.Dead, m.Damaged = m.Live+u.Live, m.Dead+u.Dead, m.Damaged || u.Damaged
	var bits []byte
	if u.Dead > 0 {
		bits = make([]byte, (len(dead)+7)/8)
		for i, is := range dead {
			if is {
				bits[i/8] |= 1 << (i % 8)
			}
		}
	}
	if m.parts == nil {
		m.parts = map[int64]part{}
	}
	m.parts[offset] = part{u.Live, bits}
}

// Encode returns the dead blocks for a worker. The result shares their memory.
func (m *Map) Encode() (list []*metapb.DeadBlocks) {
	for offset, p := range m.parts {
		if p.dead != nil {
			list = append(list, &metapb.DeadBlocks{Offset: offset, Bits: p.dead})
		}
	}
	return list
}

// Decode returns the map that Encode has described, without its usage.
func Decode(above uint32, list []*metapb.DeadBlocks) *Map {
	m := &Map{Above: above, parts: make(map[int64]part, len(list))}
	for _, d := range list {
		m.parts[d.Offset] = part{dead: d.Bits}
	}
	return m
}

// IsDead reports whether a block of the part at an offset is dead.
func (m *Map) IsDead(offset int64, block int) bool {
	if m == nil {
		return false
	}
	dead := m.parts[offset].dead
	return block/8 < len(dead) && dead[block/8]>>(block%8)&1 != 0
}

// LiveAfter returns the live bytes in the parts after the one at an offset.
func (m *Map) LiveAfter(offset int64) (live uint64) {
	if m == nil {
		return 0
	}
	for at, p := range m.parts {
		if at > offset {
			live += p.live
		}
	}
	return live
}
