package store

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/pack"
	"pstorage/cs/storeapi"
)

// memoryShards is the shards of one pack, on servers that never fail.
type memoryShards struct{ pages sync.Map }

type shardPage struct {
	shard  int
	offset int64
}

func (m *memoryShards) ReadShard(_ context.Context, shard int, offset int64, p []byte) error {
	for at := 0; at < len(p); at += bs {
		page, found := m.pages.Load(shardPage{shard, offset + int64(at)})
		if !found {
			return pack.ErrDamaged
		}
		copy(p[at:], page.([]byte))
	}
	return nil
}

func (m *memoryShards) WriteShard(_ context.Context, shard int, offset int64, p []byte) error {
	for at := 0; at < len(p); at += bs {
		m.pages.Store(shardPage{shard, offset + int64(at)}, bytes.Clone(p[at:at+bs]))
	}
	return nil
}

func (*memoryShards) SyncShard(context.Context, int) error { return nil }

// sourceFunc is a function as a pack.Source.
type sourceFunc func(ctx context.Context, span pack.Span, first uint32, codes []uint32, data []byte) error

func (f sourceFunc) Fill(ctx context.Context, span pack.Span, first uint32, codes []uint32, data []byte) error {
	return f(ctx, span, first, codes, data)
}

// packedBlocks is how many blocks of the chunk the tests of packs use.
const packedBlocks = 12

// packSite is a store with a replica of idA, the packs of that chunk, and its expected content.
type packSite struct {
	t       *testing.T
	m       *disktest.Mem
	s       *Store
	at      storeapi.Access
	want    map[uint32][]byte // the content that each layer shows
	readers map[uint64]*pack.Reader
	offline bool // no pack can be read
}

// newPackSite returns a clean replica whose layer 1 has blocks 0 to 5. Layer 2 overwrites blocks 2
// and 3, trims block 4, and adds block 8.
func newPackSite(t *testing.T, seed uint64) *packSite {
	p := &packSite{t: t, m: crashDisk(seed), at: access, readers: map[uint64]*pack.Reader{}}
	p.want = map[uint32][]byte{1: make([]byte, packedBlocks*bs)}
	created(t, p.m, "cs")
	p.s = opened(t, p.m, "cs", Options{Packs: p})
	t.Cleanup(func() { _ = p.s.Close() })
	prepared(t, p.s, idA)
	p.write(0, pattern(1, 6*bs))
	p.snapshot()
	p.write(2*bs, pattern(2, 2*bs))
	p.trim(4*bs, bs)
	p.write(8*bs, pattern(3, bs))
	p.markClean()
	return p
}

// newPackedSite is newPackSite after the replica has adopted pack 1.
func newPackedSite(t *testing.T, seed uint64) (*packSite, pack.Identity) {
	p := newPackSite(t, seed)
	id := p.encode(1)
	must(t, p.s.Packing().Adopt(id))
	return p, id
}

// Read implements Packs.
func (p *packSite) Read(id pack.Identity, span pack.Span, first uint32, codes []uint32, data []byte) error {
	if p.offline {
		return errors.New("the shards are offline")
	}
	return p.readers[id.ID].ReadRest(p.t.Context(), span, first, codes, data)
}

// Fill implements pack.Source. The replica adds the blocks of its previous pack by itself.
func (p *packSite) Fill(_ context.Context, span pack.Span, first uint32, codes []uint32, data []byte) error {
	a := storeapi.Access{Version: p.at.Version, Layer: span.Highest, Below: span.Highest - span.Lowest, Peer: true}
	found := make([]uint32, len(codes))
	rest, err := p.s.ReadLayer(idA, a, first*bs, uint32(len(codes))*bs, found, nil)
	if err != nil {
		return err
	}
	for i, code := range found {
		var block []byte
		if chunk.HasData(code) {
			block, rest = rest[:bs], rest[bs:]
		}
		if codes[i] != chunk.Absent {
			continue
		}
		if codes[i] = code; data != nil {
			copy(data[i*bs:], block)
		}
	}
	return nil
}

func (p *packSite) write(off uint32, data []byte) {
	p.t.Helper()
	must(p.t, write(p.s, idA, p.at, off, data))
	copy(p.want[p.at.Layer][off:], data)
}

func (p *packSite) trim(off, length uint32) {
	p.t.Helper()
	must(p.t, p.s.Zero(idA, p.at, off, length, false))
	clear(p.want[p.at.Layer][off:][:length])
}

func (p *packSite) snapshot() {
	p.t.Helper()
	must(p.t, p.s.Flush(idA.File, p.at.Epoch))
	p.want[p.at.Layer+1] = bytes.Clone(p.want[p.at.Layer])
	p.at.Layer++
}

func (p *packSite) markClean() {
	p.t.Helper()
	must(p.t, p.s.MarkClean(idA.File, p.at.Epoch, []storeapi.ChunkVersion{{Index: idA.Index, Version: p.at.Version}}))
}

func (p *packSite) layers() []uint32 { return slices.Sorted(maps.Keys(p.want)) }

// encode seals the replica, and writes a pack of it.
func (p *packSite) encode(number uint64) pack.Identity {
	p.t.Helper()
	must(p.t, p.s.Packing().Seal(idA, p.at.Version, number, p.at.Layer))
	id, shards := pack.Identity{ID: number, Chunk: idA, Version: p.at.Version, Scheme: pack.Scheme{Data: 2, Parity: 1}}, &memoryShards{}
	index, err := pack.Write(p.t.Context(), pack.Spec{Identity: id, Blocks: testBlocks, Layers: p.layers()}, p, shards)
	must(p.t, err)
	p.readers[number] = pack.NewReader(index, shards)
	return id
}

func (p *packSite) unpack(id pack.Identity, source pack.Source) error {
	return p.s.Packing().Unpack(p.t.Context(), Unpacking{Pack: id, Version: p.at.Version, Layers: p.layers(), Source: source})
}

func (p *packSite) state() PackState {
	p.t.Helper()
	state, err := p.s.Packing().State(idA, p.at.Version)
	must(p.t, err)
	return state
}

// restart crashes the process, with or without a power cut, and opens the store again.
func (p *packSite) restart(power bool) {
	p.t.Helper()
	p.m.Restart(power)
	_ = p.s.Close() // too late to save anything
	p.s = opened(p.t, p.m, "cs", Options{Packs: p})
}

// check compares the content of the volume and of each snapshot.
func (p *packSite) check() {
	p.t.Helper()
	for layer, want := range p.want {
		wantBytes(p.t, p.s, idA, storeapi.Access{Epoch: p.at.Epoch, Version: p.at.Version, Layer: layer}, 0, want)
	}
}

// checkOffline closes the store, and checks its files.
func (p *packSite) checkOffline() {
	p.t.Helper()
	must(p.t, p.s.Close())
	_, err := Check(p.m, "cs", func(problem Problem) { p.t.Error(problem) })
	must(p.t, err)
}

// wantOwn checks which blocks the replica has itself.
func (p *packSite) wantOwn(want ...int) {
	p.t.Helper()
	codes := make([]uint32, packedBlocks)
	id, err := p.s.OwnTable(idA, p.at, 0, packedBlocks*bs, codes)
	must(p.t, err)
	var own []int
	for block, code := range codes {
		if code != chunk.Absent {
			own = append(own, block)
		}
	}
	if id != p.state().Pack.ID || !slices.Equal(own, want) {
		p.t.Fatalf("blocks %v above pack %d, want %v above pack %d", own, id, want, p.state().Pack.ID)
	}
}
