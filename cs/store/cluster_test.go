package store

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
	"pstorage/itest/harness/blockdata"
)

// lives simulates one chunk on several stores. It is written, frozen, merged, rebuilt on other
// stores, and kept for its snapshots alone, while processes are killed and the power is cut. Frozen
// data must never change.
type lives struct {
	t       *rapid.T
	homes   []*home
	insync  []*home
	version uint64
	listed  []uint32 // the file's layers in the metadata
	deleted []uint32 // layers that are to be merged into the next
	retired bool     // there are no more writes, and the last layer is discarded
	frozen  map[uint32][]byte
	top     []byte
	loose   [modelBlocks]bool // written since the last flush
	moving  *moving
}

// home is a store, and its disk.
type home struct {
	name string
	m    *disktest.Mem
	s    *Store
	told map[uint32]bool // layers that are gone, of which the store knows
}

// moving is a rebuild in steps, between which other operations take place.
type moving struct {
	to, from *home
	listed   []uint32
	layers   []uint32 // layers that are still to be pulled
	below    uint32
	begun    bool
	compared bool
	need     []uint32 // blocks of the first layer
	codes    []uint32 // of a block that was read
	data     []byte
	synced   bool
}

func TestWhatWasFrozenStaysAsItWas(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := &lives{t: t, version: 1, listed: []uint32{1}, frozen: map[uint32][]byte{}, top: make([]byte, modelBlocks*bs)}
		for i := range 3 {
			l.addHome(i)
		}
		t.Repeat(map[string]func(*rapid.T){"write": l.write, "write more": l.write, "flush": l.flush, "mark clean": l.markClean,
			"begin": l.begin, "freeze": l.freeze, "delete": l.delete, "order": l.order, "order another": l.order,
			"merge": l.merge, "merge another": l.merge, "leave": l.leave, "join": l.join, "move": l.move,
			"move on": l.moveOn, "retire": l.retire, "checkpoint": l.checkpoint, "crash": l.crash, "": l.check})
		for _, h := range l.homes {
			must(t, h.s.Close())
			_, err := Check(h.m, "cs", func(p Problem) {
				if p.Severity == Damage { // torn blocks are only in stale replicas
					t.Errorf("%s: %s", h.name, p)
				}
			})
			must(t, err)
		}
	})
}

func (l *lives) addHome(i int) {
	h := &home{name: fmt.Sprint("store ", i), m: disktest.NewMem(uint64(i)), told: map[uint32]bool{}}
	must(l.t, Create(h.m, "cs"))
	if rapid.Bool().Draw(l.t, "journal") {
		must(l.t, AddJournal(h.m, "cs", "cs-ssd/journal", journalSize))
	}
	h.open(l.t)
	l.homes = append(l.homes, h)
	if i < 2 {
		prepared(l.t, h.s, idA)
		l.insync = append(l.insync, h)
	}
}

func (h *home) open(t *rapid.T) {
	h.s = opened(t, h.m, "cs", Options{})
	h.s.mergeLast, h.s.mergeEarly = rapid.IntRange(0, 3).Draw(t, "mergeLast"), 0
}

func (l *lives) last() uint32 { return l.listed[len(l.listed)-1] }

func (l *lives) access() storeapi.Access {
	return storeapi.Access{Epoch: 1, Version: l.version, Layer: l.last()}
}

// members returns the replicas that take writes.
func (l *lives) members() []*home {
	if l.moving == nil {
		return l.insync
	}
	return append(slices.Clone(l.insync), l.moving.to)
}

func (l *lives) write(t *rapid.T) {
	if !l.retired {
		l.writeTo(t, l.members())
	}
}

func (l *lives) writeTo(t *rapid.T, homes []*home) {
	off, n := drawRange(t, rapid.SampledFrom([]int{bs, bs, 512}).Draw(t, "unit"))
	data, zero := blockdata.Mixed(rapid.Uint64().Draw(t, "seed"), int(n)), rapid.IntRange(0, 4).Draw(t, "zero") == 0
	if zero {
		clear(data)
	}
	for _, h := range homes {
		if zero {
			must(t, h.s.Zero(idA, l.access(), off, n, false))
		} else {
			must(t, write(h.s, idA, l.access(), off, data))
		}
	}
	copy(l.top[off:], data)
	for b := off / bs; b <= (off+n-1)/bs; b++ {
		l.loose[b] = true
	}
}

func (l *lives) flush(t *rapid.T) {
	for _, h := range l.members() {
		must(t, h.s.Flush(7, 1))
	}
	l.loose = [modelBlocks]bool{}
}

func (l *lives) markClean(t *rapid.T) {
	for _, h := range l.insync {
		must(t, h.s.MarkClean(7, 1, []storeapi.ChunkVersion{{Index: 0, Version: l.version}}))
	}
}

// begin creates the next layer ahead of a snapshot on some stores. The snapshot may be taken later,
// or never.
func (l *lives) begin(t *rapid.T) {
	if l.retired {
		return
	}
	for _, h := range l.members() {
		if rapid.Bool().Draw(t, "begin") {
			must(t, h.s.BeginLayer(7, 1, l.last()+1))
		}
	}
}

func (l *lives) freeze(t *rapid.T) {
	if l.retired || len(l.listed) > 5 {
		return
	}
	l.flush(t)
	l.frozen[l.last()] = bytes.Clone(l.top)
	l.listed = append(l.listed, l.last()+1)
}

func (l *lives) delete(t *rapid.T) {
	if remaining := l.remaining(); len(remaining) > 2 {
		layer := rapid.SampledFrom(remaining[:len(remaining)-1]).Draw(t, "layer")
		l.deleted = append(l.deleted, layer)
		slices.Sort(l.deleted)
		delete(l.frozen, layer)
	}
}

func (l *lives) remaining() []uint32 {
	return slices.DeleteFunc(slices.Clone(l.listed), func(layer uint32) bool { return slices.Contains(l.deleted, layer) })
}

// order tells a store which layer is to be merged, and records when it is gone everywhere.
func (l *lives) order(t *rapid.T) {
	h := rapid.SampledFrom(l.homes).Draw(t, "store")
	if l.retired {
		must(t, h.s.MarkDiscarded(7, l.last()))
	}
	if len(l.deleted) == 0 {
		return
	}
	layer := l.deleted[0]
	into := l.listed[slices.Index(l.listed, layer)+1]
	must(t, h.s.MarkGone(7, layer, into))
	h.told[layer] = true
	for _, h := range l.homes {
		if ready, waiting := h.s.Unmerged(7); !h.told[layer] || len(ready)+waiting > 0 {
			return
		}
	}
	l.deleted = l.deleted[1:]
	l.listed = slices.DeleteFunc(l.listed, func(other uint32) bool { return other == layer })
}

// merge merges, or begins a merge during which other operations take place.
func (l *lives) merge(t *rapid.T) {
	h := rapid.SampledFrom(l.homes).Draw(t, "store")
	if ready, _ := h.s.Unmerged(7); len(ready) == 0 {
		return
	}
	stop, steps := errors.New("stop"), rapid.IntRange(0, 4).Draw(t, "steps")
	dies := rapid.IntRange(0, 60).Draw(t, "dies")
	if dies > 0 && dies < 40 {
		h.m.Dies(dies)
	}
	err := h.s.Merge(idA, func(int) error {
		if steps--; steps < 0 {
			return stop
		}
		if dies >= 40 {
			l.moveOn(t)
			l.write(t)
		}
		return nil
	})
	if dies > 0 && dies < 40 {
		l.restart(t, h, rapid.Bool().Draw(t, "power"))
		l.clearUnverified(t)
		return
	}
	if err != nil && !errors.Is(err, stop) {
		t.Fatal(err)
	}
}

func (l *lives) leave(t *rapid.T) {
	if len(l.insync) > 1 {
		h := rapid.SampledFrom(l.insync).Draw(t, "store")
		if !l.retired && rapid.Bool().Draw(t, "unanswered") {
			must(t, write(h.s, idA, l.access(), bs, pattern(1, 2*bs))) // not on the other replicas, and not acknowledged
		}
		l.drop(t, h)
	}
}

// drop drops members, and bumps the others.
func (l *lives) drop(t *rapid.T, homes ...*home) {
	if l.moving != nil {
		homes = append(homes, l.moving.to)
		l.moving = nil
	}
	l.version++
	l.insync = slices.DeleteFunc(slices.Clone(l.insync), func(h *home) bool { return slices.Contains(homes, h) })
	l.bump(t)
	for _, h := range homes {
		must(t, h.s.Demote([]chunk.ID{idA}))
	}
}

func (l *lives) bump(t *rapid.T) {
	for _, h := range l.insync {
		must(t, h.s.BumpVersions(7, 0, []storeapi.ChunkVersion{{Index: 0, Version: l.version}}))
	}
}

// join begins a rebuild.
func (l *lives) join(t *rapid.T) {
	free := slices.DeleteFunc(slices.Clone(l.homes), func(h *home) bool { return slices.Contains(l.insync, h) })
	if l.moving != nil || len(free) == 0 {
		return
	}
	to := rapid.SampledFrom(free).Draw(t, "store")
	if rapid.Bool().Draw(t, "again") {
		must(t, to.s.Remove([]chunk.ID{idA}))
	}
	p := rebuilt(idA, l.version+1, l.listed...)
	must(t, errors.Join(to.s.Prepare([]Preparation{p})...))
	if !l.retired && rapid.Bool().Draw(t, "late write") {
		l.writeTo(t, l.insync)
	}
	l.version++
	l.bump(t)
	from := rapid.SampledFrom(l.insync).Draw(t, "source")
	l.moving = &moving{to: to, from: from, listed: l.remaining()}
	must(t, to.s.MarkUnlisted(7, l.moving.listed))
}

// begin starts the comparison of all layers.
func (m *moving) begin() {
	m.layers, m.begun = m.to.s.Gone(7).Standing(m.listed), true
	m.below, m.compared, m.need, m.codes = m.layers[0]-1, false, nil, nil
}

// follows tells whether a layer that is still to be pulled was merged meanwhile. The rebuild then
// begins again, with the layer into which it was merged.
func (m *moving) follows(t *rapid.T, err error) bool {
	var merged storeapi.ErrMerged
	if !errors.As(err, &merged) {
		must(t, err)
		return false
	}
	if merged.Into == noLayer {
		must(t, m.to.s.MarkDiscarded(7, m.layers[0]))
	} else {
		must(t, m.to.s.MarkGone(7, m.layers[0], merged.Into))
	}
	m.begin()
	return true
}

// move continues a rebuild to its end, moveOn by one step.
func (l *lives) move(t *rapid.T) {
	for l.moving != nil {
		l.moveOn(t)
	}
}

func (l *lives) moveOn(t *rapid.T) {
	m := l.moving
	if m == nil {
		return
	}
	switch {
	case !m.begun: // the list may be old by now
		m.begin()
	case m.codes != nil:
		_, err := m.to.s.Pull(idA, l.version, m.layers[0], m.below, m.need[0]*bs, m.codes, m.data)
		must(t, err)
		m.need, m.codes = m.need[1:], nil
	case len(m.need) > 0:
		var err error
		m.codes = make([]uint32, 1)
		m.data, err = m.from.s.ReadLayer(idA, l.peer(), m.need[0]*bs, bs, m.codes, nil)
		m.follows(t, err)
	case m.compared:
		if last := m.layers[0]; len(m.layers) > 1 {
			m.below = m.layers[1] - last - 1
		}
		m.layers, m.compared = m.layers[1:], false
	case len(m.layers) > 0:
		have, want := make([]identity, modelBlocks), make([]identity, modelBlocks)
		if m.follows(t, identify(m.from.s, l.peer(), want)) || m.follows(t, identify(m.to.s, l.peer(), have)) {
			return
		}
		for b := range uint32(modelBlocks) {
			if have[b] != want[b] {
				m.need = append(m.need, b)
			}
		}
		m.compared = true
	case !m.synced:
		must(t, m.to.s.SyncReplica(idA, l.version))
		m.synced = true
		if rapid.IntRange(0, 5).Draw(t, "once more") == 0 { // the answer was lost
			m.synced = false
			m.begin()
		}
	default:
		must(t, m.to.s.Promote(idA, l.version))
		l.insync, l.moving = append(slices.Clone(l.insync), m.to), nil
	}
}

func (l *lives) peer() storeapi.Access {
	return storeapi.Access{Version: l.version, Layer: l.moving.layers[0], Below: l.moving.below, Peer: true}
}

// retire keeps the file only for its snapshots.
func (l *lives) retire(t *rapid.T) {
	if !l.retired && len(l.remaining()) > 1 {
		l.flush(t)
		l.markClean(t)
		l.retired = true
	}
}

func (l *lives) checkpoint(t *rapid.T) {
	for _, h := range l.homes {
		checkpointed(t, h.s)
	}
}

// crash kills some or all processes, or cuts the power.
func (l *lives) crash(t *rapid.T) {
	for i, h := range l.homes {
		switch rapid.IntRange(0, 3).Draw(t, fmt.Sprint("crash ", i)) {
		case 1:
			l.restart(t, h, false)
		case 2, 3:
			l.restart(t, h, true)
		}
	}
	l.clearUnverified(t)
}

func (l *lives) restart(t *rapid.T, h *home, power bool) {
	h.m.Restart(power)
	_ = h.s.Close()
	h.open(t)
}

// clearUnverified clears unverified replicas as the metadata servers would (R6).
func (l *lives) clearUnverified(t *rapid.T) {
	if m := l.moving; m != nil && (inventory(m.to.s)[idA].Unverified != Sound ||
		inventory(m.from.s)[idA].Unverified != Sound || m.to.s.lookup(idA).rebuild == nil) {
		l.drop(t)
	}
	var sound, unverified []*home
	best := MachineDied
	for _, h := range l.insync {
		r := inventory(h.s)[idA]
		if r.State != InSync {
			t.Fatalf("%s: %+v", h.name, r)
		}
		if r.Unverified == Sound {
			sound = append(sound, h)
		} else {
			unverified, best = append(unverified, h), min(best, r.Unverified)
		}
	}
	if len(unverified) == 0 {
		return
	}
	if len(sound) == 0 {
		good := slices.DeleteFunc(slices.Clone(unverified), func(h *home) bool { return inventory(h.s)[idA].Unverified != best })
		source := rapid.SampledFrom(good).Draw(t, "source")
		must(t, source.s.ClearUnverified(idA, l.version+1, 0, false, func(layer, block uint32) Answer { return l.other(source, good, layer, block) }))
		unverified = slices.DeleteFunc(unverified, func(h *home) bool { return h == source })
	}
	l.drop(t, unverified...)
	if len(sound) == 0 && best == MachineDied && !l.retired {
		l.lose(t)
	}
}

// other returns a block from another unverified replica.
func (l *lives) other(source *home, good []*home, layer, block uint32) Answer {
	gone := source.s.Gone(7)
	a := storeapi.Access{Version: l.version, Layer: gone.Next(layer), Peer: true, Unverified: true}
	a.Below = gone.Below(a.Layer)
	for _, h := range good {
		codes := make([]uint32, 1)
		if h == source {
			continue
		}
		data, err := h.s.ReadLayer(idA, a, block*bs, bs, codes, nil)
		if err == nil && chunk.HasData(codes[0]) && chunk.Verify(idA, block, codes[0], data) {
			return copyOf(data)
		}
	}
	return Answer{}
}

// lose records the fate of writes that were not flushed.
func (l *lives) lose(t *rapid.T) {
	got, err := readAll(l.insync[0].s, idA, l.access(), 0, modelBlocks*bs)
	must(t, err)
	for b, loose := range l.loose {
		if loose {
			copy(l.top[b*bs:(b+1)*bs], got[b*bs:])
		}
	}
}

func (l *lives) check(t *rapid.T) {
	for _, h := range l.insync {
		for layer, want := range l.frozen {
			got, err := readAll(h.s, idA, storeapi.Access{Version: l.version, Layer: layer, Frozen: true}, 0, modelBlocks*bs)
			if err != nil || !bytes.Equal(got, want) {
				t.Fatalf("%s: layer %d differs, %v", h.name, layer, err)
			}
		}
		if !l.retired {
			wantBytes(t, h.s, idA, l.access(), 0, l.top)
		}
	}
}
