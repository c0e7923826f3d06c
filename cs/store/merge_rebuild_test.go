package store

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
	"pstorage/itest/harness/blockdata"
	"pstorage/itest/harness/effort"
)

// mergePull is a rebuild of a replica while a layer of its file is merged, here and there.
type mergePull struct {
	t        *testing.T
	rnd      *rand.Rand
	from, to *Store
	layers   []uint32 // the list in the metadata
	deleted  uint32   // the layer to be merged
	into     uint32
	version  uint64
}

// Whether source or target has merged the layer before, or does so meanwhile, both show the same
// data afterwards.
func TestRebuildsWhileALayerIsMerged(t *testing.T) { bothWays(t, testRebuildsWhileALayerIsMerged) }

func testRebuildsWhileALayerIsMerged(t *testing.T) {
	seeds := uint64(150)
	if effort.Short(t) {
		seeds = 4
	}
	for seed := range seeds {
		rnd := rand.New(rand.NewPCG(seed, 9))
		from, _ := memStore(t, idA)
		to, m := memStore(t, idA)
		p := &mergePull{t: t, rnd: rnd, from: from, to: to, layers: []uint32{1, 2, 3, 4}, version: 2}
		from.mergeLast, to.mergeLast = rnd.IntN(3)*4, rnd.IntN(3)*4
		p.history()
		i := rnd.IntN(3)
		p.deleted, p.into = p.layers[i], p.layers[i+1]
		p.rebuild()
		p.compare(seed)
		must(t, from.MarkGone(7, p.deleted, p.into))
		must(t, to.MarkGone(7, p.deleted, p.into))
		must(t, from.Merge(idA, freely))
		must(t, to.Merge(idA, freely))
		p.compare(seed)
		must(t, errors.Join(to.Flush(7, 1), to.Close()))
		_, err := Check(m, "cs", func(p Problem) { t.Errorf("seed %d: %s", seed, p) })
		must(t, err)
		if t.Failed() {
			return
		}
	}
}

// history writes to both. The target misses some of the writes, and has some in the end that were
// never acknowledged.
func (p *mergePull) history() {
	a := storeapi.Access{Epoch: 1, Version: 1}
	missed := p.rnd.IntN(12)
	for i := range 12 {
		a.Layer = uint32(i/3) + 1
		stores := []*Store{p.from, p.to}
		if i >= missed {
			stores = stores[:1]
		}
		p.change(a, stores...)
	}
	if p.rnd.IntN(2) == 0 {
		must(p.t, p.to.MarkGone(7, 1, 2)) // an earlier deletion, of which the source knows too
		must(p.t, p.from.MarkGone(7, 1, 2))
		p.layers = p.layers[1:]
		if p.rnd.IntN(2) == 0 {
			must(p.t, p.from.Merge(idA, freely))
		}
		p.layers = append(p.layers, 5)
	}
	a.Layer = 4
	p.change(a, p.to)
	must(p.t, p.from.BumpVersions(7, 1, []storeapi.ChunkVersion{{Index: 0, Version: 2}}))
}

// change writes or zeroes a few blocks in all of these.
func (p *mergePull) change(a storeapi.Access, stores ...*Store) {
	first, n := uint32(p.rnd.IntN(20)), uint32(1+p.rnd.IntN(8))
	data, zero := blockdata.Mixed(p.rnd.Uint64(), int(n)*bs-512), p.rnd.IntN(4) == 0
	for _, s := range stores {
		if zero {
			must(p.t, s.Zero(idA, a, first*bs, n*bs, false))
		} else {
			must(p.t, write(s, idA, a, first*bs, data))
		}
	}
}

// sometimes tells one of the servers that the layer is gone, or lets it merge the layer.
func (p *mergePull) sometimes() {
	switch p.rnd.IntN(30) {
	case 0:
		must(p.t, p.from.MarkGone(7, p.deleted, p.into))
	case 1:
		must(p.t, p.from.Merge(idA, freely))
	case 2:
		must(p.t, p.to.MarkGone(7, p.deleted, p.into))
	case 3:
		if err := p.to.Merge(idA, freely); err != nil {
			wantErr(p.t, err, storeapi.ErrStaleReplica)
		}
	}
}

func (p *mergePull) rebuild() {
	for range 10 {
		p.sometimes()
	}
	must(p.t, p.to.Demote([]chunk.ID{idA}))
	listed := p.layers
	if p.from.Gone(7).Has(p.deleted) && p.to.Gone(7).Has(p.deleted) && p.rnd.IntN(2) == 0 {
		listed = slices.DeleteFunc(slices.Clone(listed), func(l uint32) bool { return l == p.deleted })
	}
	must(p.t, errors.Join(p.to.Prepare([]Preparation{rebuilt(idA, 3, listed...)})...))
	must(p.t, p.from.BumpVersions(7, 1, []storeapi.ChunkVersion{{Index: 0, Version: 3}}))
	p.version = 3
	for range 3 {
		p.sometimes()
	}
	for !p.pullAll(listed) {
	}
	must(p.t, p.to.Promote(idA, 3))
}

// pullAll returns false if a layer was merged meanwhile. All layers must then be compared again.
func (p *mergePull) pullAll(listed []uint32) bool {
	last := uint32(0)
	for _, l := range p.to.Gone(7).Standing(listed) {
		err := p.pull(l, l-last-1)
		if merged, ok := errors.AsType[storeapi.ErrMerged](err); ok {
			must(p.t, p.to.MarkGone(7, l, merged.Into))
			return false
		}
		must(p.t, err)
		last = l
	}
	return true
}

// pull pulls one layer like a puller, while clients write.
func (p *mergePull) pull(layer, below uint32) error {
	have, want := make([]identity, testBlocks), make([]identity, testBlocks)
	peer := storeapi.Access{Version: 3, Layer: layer, Below: below, Peer: true}
	if err := identify(p.from, peer, want); err != nil {
		return err
	}
	p.sometimes()
	if err := identify(p.to, peer, have); err != nil {
		return err
	}
	for b := range uint32(testBlocks) {
		if have[b] == want[b] {
			continue
		}
		codes := make([]uint32, 1)
		data, err := p.from.ReadLayer(idA, peer, b*bs, bs, codes, nil)
		if err != nil {
			return err
		}
		p.sometimes()
		if p.rnd.IntN(8) == 0 {
			p.change(storeapi.Access{Epoch: 1, Version: 3, Layer: p.layers[len(p.layers)-1]}, p.from, p.to)
		}
		_, err = p.to.Pull(idA, 3, layer, below, b*bs, codes, data)
		must(p.t, err)
	}
	return nil
}

// compare compares both replicas as seen from each layer that is left.
func (p *mergePull) compare(seed uint64) {
	p.t.Helper()
	for _, l := range p.layers {
		if l == p.deleted {
			continue
		}
		a := storeapi.Access{Version: 3, Layer: l, Frozen: true}
		want, err := readAll(p.from, idA, a, 0, testBlocks*bs)
		must(p.t, err)
		got, err := readAll(p.to, idA, a, 0, testBlocks*bs)
		must(p.t, err)
		if !slices.Equal(got, want) {
			p.t.Errorf("seed %d: layer %d differs, %d gone into %d", seed, l, p.deleted, p.into)
		}
	}
}
