package pack

import "pstorage/cs/chunk"

const (
	pageSize   = chunk.BlockSize
	unitSize   = 1 << 20
	unitBlocks = unitSize / chunk.BlockSize
	bodyOffset = 1 << 20
	maxBody    = MaxShardSize - bodyOffset
)

func roundUp(n, multiple int64) int64 { return (n + multiple - 1) / multiple * multiple }

// layout says where the bytes of a stream are in the shards.
type layout struct {
	dataShards int64
	length     int64 // of the stream
}

func (l layout) rowSize() int64 { return l.dataShards * unitSize }

// unit returns the size of each unit in a row.
func (l layout) unit(row int64) int64 {
	rest := min(l.length-row*l.rowSize(), l.rowSize())
	return roundUp(rest, l.dataShards*pageSize) / l.dataShards
}

// bodySize returns the size of each shard's body.
func (l layout) bodySize() int64 {
	full := l.length / l.rowSize()
	return full*unitSize + l.unit(full)
}

// locate returns the place of a byte of the stream, and the number of bytes from there to the end
// of its unit.
func (l layout) locate(at int64) (shard int, offset, rest int64) {
	row, inRow := at/l.rowSize(), at%l.rowSize()
	unit := l.unit(row)
	return int(inRow / unit), bodyOffset + row*unitSize + inRow%unit, unit - inRow%unit
}
