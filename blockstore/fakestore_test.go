package blockstore

import (
	"cmp"
	"maps"
	"slices"

	"pstorage/blockstore/block"
	"pstorage/cs/chunk"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/cs/wire"
)

// do applies a request. s.mu is held.
func (s *fakeServer) do(w *wire.Call) wire.Status {
	s.ops[w.Op]++
	if w.Op == wire.OpPing {
		return wire.OK
	}
	if !s.admitted {
		return wire.NotAdmitted
	}
	if s.fail != nil {
		if st := s.fail(w); st != wire.OK {
			return st
		}
	}
	switch w.Op {
	case wire.OpFence:
		return s.doFence(w)
	case wire.OpFlush, wire.OpBump, wire.OpMarkClean:
		if st := s.checkEpoch(w); st != wire.OK {
			return st
		}
		return s.doFile(w)
	}
	r := s.replicas[w.Chunk]
	if st := s.check(w, r); st != wire.OK {
		return st
	}
	return s.doChunk(w, r)
}

func (s *fakeServer) checkEpoch(w *wire.Call) wire.Status {
	have := s.fence[w.Chunk.File]
	if w.Epoch == have || s.late && w.Epoch > have {
		return wire.OK
	}
	w.Aux0 = have
	return wire.StaleEpoch
}

func (s *fakeServer) doFence(w *wire.Call) wire.Status {
	if w.Aux0 = s.fence[w.Chunk.File]; w.Epoch < w.Aux0 {
		return wire.StaleEpoch
	}
	s.fence[w.Chunk.File] = w.Epoch
	var open []storeapi.ChunkVersion
	for id, r := range s.replicas {
		if id.File == w.Chunk.File && r.open && id.Index >= w.Offset {
			open = append(open, storeapi.ChunkVersion{Index: id.Index, Version: r.version})
		}
	}
	slices.SortFunc(open, func(a, b storeapi.ChunkVersion) int { return cmp.Compare(a.Index, b.Index) })
	page := open[:min(len(open), fencePage)]
	w.Aux0 = uint64(len(open) - len(page))
	w.Reply = wire.AppendChunkVersions(nil, page)
	return wire.OK
}

// fencePage is how many open chunks a fake server names in one answer.
const fencePage = 2

func (s *fakeServer) doFile(w *wire.Call) wire.Status {
	if w.Op == wire.OpFlush {
		for id, r := range s.replicas {
			if id.File != w.Chunk.File {
				continue
			}
			if r.unverified && r.state != store.Stale {
				return wire.Unverified // R9unverified
			}
			r.sync()
		}
		return wire.OK
	}
	list, err := wire.DecodeChunkVersions(w.Body)
	if err != nil {
		return wire.BadRequest
	}
	for _, e := range list {
		r := s.replicas[chunk.ID{File: w.Chunk.File, Index: e.Index}]
		switch {
		case r == nil:
			return wire.NoChunk
		case r.state == store.Stale:
			return wire.StaleReplica
		case r.unverified:
			return wire.Unverified
		case w.Op == wire.OpBump && e.Version < r.version:
			return wire.StaleVersion
		case w.Op == wire.OpBump:
			r.version = e.Version
		case e.Version == r.version:
			r.sync()
			r.open = false
		}
	}
	return wire.OK
}

func (s *fakeServer) check(w *wire.Call, r *fakeReplica) wire.Status {
	reads := readsOnly(w)
	switch {
	case r == nil:
		return wire.NoChunk
	case r.state == store.Stale || reads && r.state != store.InSync:
		return wire.StaleReplica
	case r.unverified:
		return wire.Unverified
	}
	if st := s.checkEpoch(w); st != wire.OK && w.Flags&wire.FlagFrozen == 0 {
		return st
	}
	if w.Aux0 = r.version; w.Version != r.version {
		return wire.StaleVersion
	}
	return wire.OK
}

func readsOnly(w *wire.Call) bool {
	return w.Op == wire.OpRead || w.Op == wire.OpTable || w.Op == wire.OpTableLayer || w.Op == wire.OpDigest
}

func (s *fakeServer) doChunk(w *wire.Call, r *fakeReplica) wire.Status {
	if !readsOnly(w) {
		if st := r.grow(w); st != wire.OK {
			return st
		}
	}
	switch w.Op {
	case wire.OpRead, wire.OpTable:
		return r.read(w)
	case wire.OpTableLayer:
		return r.differences(w)
	case wire.OpDigest:
		return r.digest(w)
	case wire.OpWrite:
		return s.write(w, r)
	case wire.OpZero:
		r.open = true
		r.put(w.Chunk, w.Offset, make([]byte, w.Length))
	case wire.OpAtomic:
		return s.copyBlocks(w, r)
	}
	return wire.OK
}

// lostData marks a lost block.
var lostData = []byte{}

func isLost(data []byte) bool { return data != nil && len(data) == 0 }

func (r *fakeReplica) read(w *wire.Call) (st wire.Status) {
	if w.Op == wire.OpRead {
		w.Data = slices.Grow(w.Data, int(w.Length))
	}
	blocks, zeros := r.seen(w.Layer), make([]byte, block.Size)
	for i := range w.Length / block.Size {
		no := w.Offset/block.Size + i
		data := blocks[no]
		code := chunk.Absent
		switch {
		case data == nil:
			data = zeros
		case isLost(data):
			data, code = zeros, chunk.Lost
			if w.Op == wire.OpRead && !w.Skip.Has(no) {
				w.Aux0, st = uint64(no), wire.Lost
			}
		case block.IsZero(data):
			code = chunk.Zeros
		case r.otherSums && w.Op == wire.OpTable:
			code = ^chunk.BlockSum(w.Chunk, no, data)
		default:
			code = chunk.BlockSum(w.Chunk, no, data)
		}
		if w.Op == wire.OpRead {
			if w.Data = append(w.Data, data...); r.corrupt[no] && !w.Skip.Has(no) {
				w.Aux0 = uint64(no)
				return wire.Corrupt
			}
		}
		w.Codes = append(w.Codes, code)
	}
	return st
}

func (r *fakeReplica) digest(w *wire.Call) wire.Status {
	read := &wire.Call{Op: wire.OpRead, Chunk: w.Chunk, Layer: w.Layer, Offset: w.Offset, Length: w.Length}
	if r.read(read) == wire.Corrupt {
		w.Aux0 = read.Aux0
		return wire.Corrupt
	}
	w.Codes, w.Digests = read.Codes, make([]chunk.Digest, len(read.Codes))
	chunk.Digests(w.Digests, w.Chunk, w.Offset/chunk.BlockSize, read.Codes, chunk.Pack(read.Codes, read.Data))
	return wire.OK
}

func (s *fakeServer) write(w *wire.Call, r *fakeReplica) wire.Status {
	at := uint32(0)
	for _, sum := range w.Sums {
		n := min(block.Size-(w.Offset+at)%block.Size, w.Length-at)
		no := (w.Offset + at) / block.Size
		if chunk.BlockSum(w.Chunk, no, w.Data[at:at+n]) != sum {
			return wire.BadSum
		}
		if n < block.Size && r.corrupt[no] {
			w.Aux0 = uint64(no)
			return wire.Corrupt
		}
		if s.full && r.blocks[no] == nil {
			return wire.NoSpace // the blocks before are written
		}
		r.open = true
		r.put(w.Chunk, w.Offset+at, w.Data[at:at+n])
		at += n
	}
	return wire.OK
}

func (s *fakeServer) copyBlocks(w *wire.Call, r *fakeReplica) wire.Status {
	data := w.Data
	for i, code := range w.Sums {
		if w.Op == wire.OpAtomic && s.full && chunk.HasData(code) && r.blocks[w.Offset/block.Size+uint32(i)] == nil {
			return wire.NoSpace
		}
	}
	for i, code := range w.Sums {
		no := w.Offset/block.Size + uint32(i)
		r.open = true
		r.mark(no)
		if code == chunk.Absent {
			delete(r.blocks, no)
			continue
		}
		if code == chunk.Lost {
			r.blocks[no] = lostData
			continue
		}
		if code == chunk.Zeros {
			r.blocks[no] = make([]byte, block.Size)
			continue
		}
		if s.full && r.blocks[no] == nil {
			return wire.NoSpace
		}
		if chunk.BlockSum(w.Chunk, no, data[:block.Size]) != code {
			return wire.BadSum
		}
		r.blocks[no] = append([]byte(nil), data[:block.Size]...)
		data = data[block.Size:]
	}
	return wire.OK
}

func (r *fakeReplica) mark(no uint32) {
	delete(r.corrupt, no)
	if r.fresh != nil {
		r.fresh[no] = true
	}
}

// put writes bytes.
func (r *fakeReplica) put(_ chunk.ID, offset uint32, data []byte) {
	for len(data) > 0 {
		no, in := offset/block.Size, offset%block.Size
		n := min(block.Size-in, uint32(len(data)))
		b := make([]byte, block.Size)
		copy(b, r.blocks[no])
		copy(b[in:], data[:n])
		r.mark(no)
		r.blocks[no] = b
		offset, data = offset+n, data[n:]
	}
}

func (r *fakeReplica) sync() {
	r.synced = make(map[uint32][]byte, len(r.blocks))
	maps.Copy(r.synced, r.blocks)
	r.syncBelow()
}
