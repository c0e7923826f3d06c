package store

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"pstorage/cs/storeapi"
)

// LayerSet is a set of layer numbers: of the layers that were merged into others, or discarded. It
// is immutable.
type LayerSet []layerRun

// layerRun has the numbers first to last. If last is noLayer, it has all numbers from first on.
type layerRun struct{ first, last uint32 }

// noLayer is the last number of a run of discarded layers, which were not merged into any other.
const noLayer = math.MaxUint32

// Has tells whether the layer is in the set.
func (g LayerSet) Has(layer uint32) bool { return g.run(layer) != nil }

func (g LayerSet) run(layer uint32) *layerRun {
	for i := range g {
		if g[i].first <= layer && layer <= g[i].last {
			return &g[i]
		}
	}
	return nil
}

// Ends tells whether the layer and all above it are discarded.
func (g LayerSet) Ends(layer uint32) bool {
	r := g.run(layer)
	return r != nil && r.last == noLayer
}

// Next returns the layer that has the blocks of this one: itself, or the next higher one that is
// not in the set. For a discarded layer it returns noLayer.
func (g LayerSet) Next(layer uint32) uint32 {
	switch r := g.run(layer); {
	case r == nil:
		return layer
	case r.last == noLayer:
		return noLayer
	default:
		return r.last + 1
	}
}

// owner returns the layer that a file with this number belongs to. A discarded one is its own.
func (g LayerSet) owner(layer uint32) uint32 {
	if g.Ends(layer) {
		return layer
	}
	return g.Next(layer)
}

// Standing returns the layers that have the blocks of these ascending ones, without discarded
// layers.
func (g LayerSet) Standing(layers []uint32) (out []uint32) {
	for _, l := range layers {
		if next := g.Next(l); next != noLayer && !slices.Contains(out, next) {
			out = append(out, next)
		}
	}
	return out
}

// Below returns how many layers right below this one are in the set, and so were merged into it.
func (g LayerSet) Below(layer uint32) uint32 {
	if r := g.run(layer - 1); r != nil && layer > 0 {
		return layer - r.first
	}
	return 0
}

// with returns the set with the numbers first to last added.
func (g LayerSet) with(first, last uint32) LayerSet {
	all := append(slices.Clone(g), layerRun{first, last})
	slices.SortFunc(all, func(a, b layerRun) int { return int(int64(a.first) - int64(b.first)) })
	joined := all[:1]
	for _, r := range all[1:] {
		if top := &joined[len(joined)-1]; uint64(r.first) <= uint64(top.last)+1 {
			top.last = max(top.last, r.last)
		} else {
			joined = append(joined, r)
		}
	}
	return joined
}

// missing returns the set with all numbers added that are missing in ascending layers below the
// highest.
func (g LayerSet) missing(layers []uint32) LayerSet {
	next := uint32(1)
	for _, l := range layers {
		if l > next {
			g = g.with(next, l-1)
		}
		next = l + 1
	}
	return g
}

// encode returns u32 first, u32 last for each run, ascending. For discarded layers, last is noLayer
// (2^32-1).
func (g LayerSet) encode() []byte {
	var b []byte
	for _, r := range g {
		b = binary.LittleEndian.AppendUint32(b, r.first)
		b = binary.LittleEndian.AppendUint32(b, r.last)
	}
	return b
}

func decodeGone(b []byte) (g LayerSet, err error) {
	if len(b) == 0 || len(b)%8 != 0 {
		return nil, fmt.Errorf("%w: invalid list of retired layers (%d bytes)", ErrFormat, len(b))
	}
	next := uint64(1)
	for ; len(b) > 0; b = b[8:] {
		r := layerRun{binary.LittleEndian.Uint32(b), binary.LittleEndian.Uint32(b[4:])}
		if uint64(r.first) < next || r.last < r.first || r.last == noLayer-1 {
			return nil, fmt.Errorf("%w: invalid range of retired layers %d to %d after %v", ErrFormat, r.first, r.last, g)
		}
		g, next = append(g, r), uint64(r.last)+2
	}
	return g, nil
}

// Runs yields the first and the last number of each run.
func (g LayerSet) Runs(yield func(first, last uint32) bool) {
	for _, r := range g {
		if !yield(r.first, r.last) {
			return
		}
	}
}

func (g LayerSet) String() string {
	s := ""
	for _, r := range g {
		s += fmt.Sprintf(" %d-%d", r.first, r.last)
	}
	return s
}

// goneLayers returns the file's layers that are gone, durably.
func (f *file) goneLayers() LayerSet {
	if g := f.gone.Load(); g != nil {
		return *g
	}
	return nil
}

// merged refuses reads of layers that cannot be read by themselves any more.
//
// Frozen reads fail if the layer is gone. Those of single layers also fail if the layer right below
// them is gone. They are compared with that one, and its blocks are now a part of them.
//
// Reads of a single layer by other chunk servers fail if the layer is gone. An empty answer would
// be correct, but misleading: the blocks were moved into the next layer, of which the other server
// may not know. Such a server reads discarded layers as noLayer.
func (f *file) merged(a storeapi.Access, alone bool) error {
	if !a.Frozen && !a.Peer {
		return nil
	}
	gone := f.goneLayers()
	switch {
	case a.Frozen && (gone.Has(a.Layer) || alone && a.Below < a.Layer && gone.Has(a.Layer-a.Below-1)):
		return storeapi.ErrNoLayer
	case a.Peer && alone && a.Layer != noLayer && gone.Has(a.Layer):
		return storeapi.ErrMerged{Into: gone.Next(a.Layer)}
	}
	return nil
}

// Gone implements Engine.
func (s *Store) Gone(file uint64) LayerSet {
	if f := s.file(file, false); f != nil {
		return f.goneLayers()
	}
	return nil
}

// MarkGone implements Engine.
func (s *Store) MarkGone(file uint64, layer, into uint32) error {
	if s.closed.Load() {
		return storeapi.ErrClosed
	}
	if layer == 0 || into <= layer || into == noLayer {
		return storeapi.ErrInvalid
	}
	return s.file(file, true).update(s.db, func(rec *fileRecord) { rec.gone = rec.gone.with(layer, into-1) })
}

// MarkDiscarded implements Engine.
func (s *Store) MarkDiscarded(file uint64, layer uint32) error {
	if s.closed.Load() {
		return storeapi.ErrClosed
	}
	if layer == 0 || layer == noLayer {
		return storeapi.ErrInvalid
	}
	return s.file(file, true).update(s.db, func(rec *fileRecord) { rec.gone = rec.gone.with(layer, noLayer) })
}

// MarkUnlisted implements Engine.
func (s *Store) MarkUnlisted(file uint64, layers []uint32) error {
	if s.closed.Load() {
		return storeapi.ErrClosed
	}
	return s.file(file, true).update(s.db, func(rec *fileRecord) { rec.gone = rec.gone.missing(layers) })
}

// setGone updates the mirror in memory. The caller holds f.ctl.
func (f *file) setGone(g LayerSet) {
	f.gone.Store(&g)
	f.merges.invalidate()
}
