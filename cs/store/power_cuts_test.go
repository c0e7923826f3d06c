package store

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"pstorage/cs/storeapi"
	"pstorage/itest/harness/blockdata"
	"pstorage/itest/harness/effort"
)

// againBlocks is how many blocks of the chunk are used. It is small, so that operations often meet.
const againBlocks = 12

// again is a chunk whose machine loses power again and again, while the chunk is written, its disk
// fills up, and snapshots are taken and merged.
type again struct {
	*cutOff
	rnd    *rand.Rand
	layers []uint32
	shows  [againBlocks * bs / sector][]byte
	may    [againBlocks * bs / sector][][]byte // be shown after the next loss: what was flushed, or shown after the last one, and what was written since
}

// After any sequence of lost, discarded, refused and merged writes, a power cut leaves each sector
// with its durable content, or with a later write.
func TestNothingOldComesBackHoweverOftenPowerIsLost(t *testing.T) {
	bothWays(t, testNothingOldComesBackHoweverOftenPowerIsLost)
}

func testNothingOldComesBackHoweverOftenPowerIsLost(t *testing.T) {
	for seed := range effort.Seeds(t, 60) {
		a := &again{cutOff: newCutOff(t, seed, nil), rnd: rand.New(rand.NewPCG(seed, 1)), layers: []uint32{1, 2}}
		for i := range a.shows {
			a.shows[i] = make([]byte, sector)
			a.may[i] = [][]byte{a.shows[i]}
		}
		steps := []func(){a.change, a.change, a.change, a.change, a.change, a.change, a.sync, a.freeze, a.merge, a.merge, a.lose, a.fill, func() { a.m.Limit(0) }}
		for range 60 {
			steps[a.rnd.IntN(len(steps))]()
			a.look("at any time", func(i int) [][]byte { return a.shows[i : i+1] })
		}
		must(t, a.s.Close())
	}
}

// look compares the content with the allowed one, and records it.
func (a *again) look(when string, may func(i int) [][]byte) {
	a.t.Helper()
	got, err := readAll(a.s, idA, a.at, 0, againBlocks*bs)
	must(a.t, err)
	for i := range a.shows {
		is := got[i*sector:][:sector]
		if !slices.ContainsFunc(may(i), func(v []byte) bool { return bytes.Equal(v, is) }) {
			a.t.Fatalf("%s: block %d, sector %d begins with %x", when, i*sector/bs, i%(bs/sector), is[:8])
		}
		a.shows[i] = is
	}
}

// change writes or discards a few blocks, some only in part.
func (a *again) change() {
	first := a.rnd.IntN(againBlocks)
	from, to := first*bs, min(first+1+a.rnd.IntN(3), againBlocks)*bs
	if a.rnd.IntN(3) == 0 {
		from += a.rnd.IntN(bs/sector) * sector
	}
	data, err := make([]byte, to-from), error(nil)
	switch kind := a.rnd.IntN(5); {
	case kind < 2:
		err = a.s.Zero(idA, a.at, uint32(from), uint32(to-from), false)
	case kind == 2 && from%bs == 0:
		data = blockdata.Mixed(a.rnd.Uint64(), to-from)
		err = a.s.WriteAtomic(idA, a.at, uint32(from), sumsOf(idA, uint32(from), data), data)
	default:
		data = blockdata.Mixed(a.rnd.Uint64(), to-from)
		err = write(a.s, idA, a.at, uint32(from), data)
	}
	for at := from; at < to; at += sector {
		i := at / sector
		if a.may[i] = append(a.may[i], data[at-from:][:sector]); err == nil {
			a.shows[i] = data[at-from:][:sector]
		}
	}
	if err != nil { // a part of it may have been written
		wantErr(a.t, err, storeapi.ErrNoSpace)
		a.look("after a write that was refused", func(i int) [][]byte { return a.may[i] })
	}
}

func (a *again) sync() {
	a.flush()
	a.noteDurable()
}

// noteDurable records that the present content is durable.
func (a *again) noteDurable() {
	for i := range a.may {
		a.may[i] = [][]byte{a.shows[i]}
	}
}

func (a *again) freeze() {
	a.sync()
	a.at.Layer++
	a.layers = append(a.layers, a.at.Layer)
}

// merge merges a layer into the next, if there is one, while blocks change.
func (a *again) merge() {
	if len(a.layers) > 1 {
		i := a.rnd.IntN(len(a.layers) - 1)
		must(a.t, a.s.MarkGone(7, a.layers[i], a.layers[i+1]))
		a.layers = slices.Delete(a.layers, i, i+1)
	}
	a.s.mergeLast, a.s.mergeEarly = a.rnd.IntN(4), 0
	stopped := errors.New("stopped")
	err := a.s.Merge(idA, func(int) error {
		a.change()
		if a.rnd.IntN(4) == 0 {
			return stopped
		}
		return nil
	})
	if err != nil && !errors.Is(err, stopped) && !errors.Is(err, errBusy) {
		wantErr(a.t, err, storeapi.ErrNoSpace)
	}
}

func (a *again) lose() {
	a.m.Limit(0)
	a.power()
	a.look("after a loss of power", func(i int) [][]byte { return a.may[i] })
	a.noteDurable()
}

func (a *again) fill() { limited(a.t, a.m, a.s, a.rnd.Int64N(6)) }
