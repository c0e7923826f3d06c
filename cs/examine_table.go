package cs

import (
	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
	"pstorage/meta/scrubpb"
)

// describeTable reports which blocks of a layer are present and which are lost. It reads no data.
func (x *examination) describeTable(r *scrubpb.Range) error {
	if uint64(r.First)+uint64(r.Count) > chunk.MaxBlocks {
		return storeapi.ErrInvalid
	}
	codes := make([]uint32, r.Count)
	access := storeapi.Access{Version: x.m.Version, Layer: r.Layer, Below: r.Below, Peer: true}
	if err := x.a.s.engine.Table(x.id, access, r.First*chunk.BlockSize, r.Count*chunk.BlockSize, codes, true); err != nil {
		return err
	}
	table := &scrubpb.Table{}
	for i, code := range append(codes, chunk.Absent) { // which ends the last runs
		block := r.First + uint32(i)
		table.Present = extendRuns(table.Present, block, code != chunk.Absent)
		table.Lost = extendRuns(table.Lost, block, code == chunk.Lost)
	}
	x.out.Table = table
	return nil
}

// extendRuns appends a block if it starts or ends a run of members.
func extendRuns(edges []uint32, block uint32, member bool) []uint32 {
	if inRun := len(edges)%2 == 1; inRun != member {
		return append(edges, block)
	}
	return edges
}
