package store

import (
	"encoding/binary"
	"errors"
	"slices"

	"pstorage/cs/chunk"
	"pstorage/cs/pack"
	"pstorage/cs/storeapi"
	"pstorage/meta/rules"
)

// Packs reads the packs of replicas, whose shards are on other servers.
type Packs interface {
	// Read is pack.Reader.ReadRest. It returns within a few seconds, because a client waits.
	Read(id pack.Identity, span pack.Span, first uint32, codes []uint32, data []byte) error
}

// packRef is a pack.Identity without the chunk. The zero value means no pack.
type packRef struct {
	id, version  uint64
	data, parity uint8
	top          uint32 // the highest layer of the file when the replica got the pack
}

func refOf(id pack.Identity, top uint32) packRef {
	if id.ID == 0 {
		return packRef{}
	}
	return packRef{id.ID, id.Version, uint8(id.Scheme.Data), uint8(id.Scheme.Parity), top}
}

func (p packRef) is(id pack.Identity) bool { return p == refOf(id, p.top) }

func (p packRef) exists() bool { return p.id != 0 }

func (p packRef) identity(of chunk.ID) pack.Identity {
	if !p.exists() {
		return pack.Identity{}
	}
	return pack.Identity{ID: p.id, Chunk: of, Version: p.version, Scheme: pack.Scheme{Data: int(p.data), Parity: int(p.parity)}}
}

func (p packRef) append(b []byte) []byte {
	le := binary.LittleEndian
	b = append(le.AppendUint64(le.AppendUint64(b, p.id), p.version), p.data, p.parity, 0, 0)
	return le.AppendUint32(b, p.top)
}

func decodePackRef(b []byte) (p packRef, valid bool) {
	p = packRef{binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[8:]), b[16], b[17], binary.LittleEndian.Uint32(b[20:])}
	return p, p.exists() && p.data > 0 && b[18]|b[19] == 0
}

// needsPack reports whether a read shows blocks that only the replica's pack can have. A rebuild
// compares its own blocks, and the pack of a former member may be gone. The caller holds r.mu.
func (r *replica) needsPack(a storeapi.Access, chain []*layer, p span) bool {
	if !r.pack.exists() || a.Own || a.Former || r.state != InSync {
		return false
	}
	for i := range uint32(p.count()) {
		if l, _, _ := locate(chain, p.first()+i); l == nil {
			return true
		}
	}
	return false
}

// packRead is the part of a read that waits for other servers, and so holds no lock. The pack never
// changes, so the whole read takes effect when the replica's own blocks are read.
type packRead struct {
	r      *replica
	from   packRef // zero: the read needs no pack
	layers pack.Span
	first  uint32
	data   bool
}

// packRead returns what remains of a read. The caller holds r.mu.
func (r *replica) packRead(a storeapi.Access, chain []*layer, p span, m mode) packRead {
	if !r.needsPack(a, chain, p) {
		return packRead{}
	}
	layers := pack.Span{Highest: r.file.goneLayers().Next(a.Layer)}
	if m.alone {
		layers = pack.Span{Lowest: a.Layer - min(a.Below, a.Layer), Highest: a.Layer}
	}
	return packRead{r, r.pack, layers, p.first(), m.data}
}

// complete sets the codes that are absent. dst has the data of the other blocks from start on, and
// the capacity for all.
func (q packRead) complete(s *Store, codes []uint32, dst []byte, start int) ([]byte, error) {
	if !q.data {
		return dst, s.readPack(q, codes, nil)
	}
	own := slices.Clone(codes)
	all := dst[start : start+len(codes)*chunk.BlockSize]
	for i, from := len(own)-1, len(dst)-start; i >= 0; i-- {
		if chunk.HasData(own[i]) {
			from -= chunk.BlockSize
			copy(all[i*chunk.BlockSize:], all[from:from+chunk.BlockSize])
		}
	}
	if err := s.readPack(q, codes, all); err != nil {
		return dst, err
	}
	for i, code := range codes {
		if own[i] == chunk.Absent && chunk.HasData(code) {
			codes[i] = chunk.BlockSum(q.r.id, q.first+uint32(i), all[i*chunk.BlockSize:][:chunk.BlockSize])
		}
	}
	return dst[:start+len(chunk.Pack(codes, all))], nil
}

// outdated reports whether a read has failed on a pack that the replica has given up since.
func (q packRead) outdated(codes []uint32, err error) bool {
	if err == nil && !slices.Contains(codes, chunk.Lost) {
		return false
	}
	q.r.mu.RLock()
	defer q.r.mu.RUnlock()
	return q.r.pack != q.from
}

func (s *Store) readPack(q packRead, codes []uint32, data []byte) error {
	if s.options.Packs == nil {
		return storeapi.ErrPackAway
	}
	switch err := s.options.Packs.Read(q.from.identity(q.r.id), q.layers, q.first, codes, data); {
	case errors.Is(err, pack.ErrNoLayer) && s.options.LeftOut.Has(rules.PackGone):
		return nil
	case errors.Is(err, pack.ErrNoLayer):
		return storeapi.ErrNoLayer
	case err != nil:
		return errors.Join(storeapi.ErrPackAway, err)
	}
	return nil
}

// OwnTable implements storeapi.OwnTabler.
func (s *Store) OwnTable(id chunk.ID, a storeapi.Access, off, length uint32, codes []uint32) (uint64, error) {
	p := span{off, length}
	for {
		r, chain, err := s.beginRead(id, a, p, codes, mode{})
		if err != nil {
			return 0, err
		}
		_, err = s.readChain(r, chain, p, codes, nil, mode{})
		packID := r.pack.id
		r.mu.RUnlock()
		if err != storeapi.ErrWouldBlock {
			return packID, chunkError(id, err)
		}
	}
}
