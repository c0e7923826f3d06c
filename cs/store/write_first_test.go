package store

import (
	"bytes"
	"errors"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
	"pstorage/itest/harness/effort"
)

const sector = 512

// A first write must not lose the data that a clone shows of its parent either. Here, only the test
// knows these data.
func TestAnUnflushedWriteLosesNothingUnderAClone(t *testing.T) {
	effort.Slow(t)
	everyWay(t, testAnUnflushedWriteLosesNothingUnderAClone)
}

func testAnUnflushedWriteLosesNothingUnderAClone(t *testing.T) {
	none := make([]byte, bs)
	for seed := range effort.Seeds(t, 200) {
		c := newCutOff(t, seed, pattern(1, bs))
		c.at.Clone, c.under = true, pattern(2, bs)
		fresh, kept := pattern(seed+3, bs), pattern(seed+1000, bs)
		for layer := range uint32(2) {
			c.at.Layer = 2 + layer
			first := 8 + 8*layer
			c.zero(first + 1)
			c.write(first+2, kept)
			c.write(first+4, kept)
			c.zero(first + 5)
			c.flush()
			for _, block := range []uint32{0, 1, 3} {
				c.write(first+block, fresh)
			}
			c.zero(first + 2)
			c.write(first+2, fresh)
			c.zero(first + 4)
			c.power()
			c.wantOneOf("a first write", first, c.under, fresh)
			c.wantOneOf("a write of what was zeroed and flushed", first+1, none, fresh)
			c.wantOneOf("a write of what was written, flushed and zeroed", first+2, kept, none, fresh)
			shown := c.wantOneOf("another first write", first+3, c.under, fresh)
			c.wantOneOf("zeroes", first+4, kept, none)
			c.wantOneOf("zeroes that were flushed", first+5, none)
			c.write(first+3, kept)
			c.power()
			c.wantOneOf("a write after a loss", first+3, shown, kept)
		}
		must(t, c.s.Close())
	}
}

// A layer that was frozen before a flush may lose unflushed writes, but is never damaged
// (R11flush).
func TestAnUnflushedLayerBelowTheLastIsNotDamaged(t *testing.T) {
	everyWay(t, testAnUnflushedLayerBelowTheLastIsNotDamaged)
}

func testAnUnflushedLayerBelowTheLastIsNotDamaged(t *testing.T) {
	none, lower := make([]byte, bs), pattern(1, 8*bs)
	for seed := range effort.Seeds(t, 200) {
		c := newCutOff(t, seed, lower)
		fresh, above, kept := pattern(seed+2, bs), pattern(seed+1000, bs), pattern(seed+2000, bs)
		c.write(3, kept)
		c.flush()
		for _, block := range []uint32{0, 1, 3, 9} {
			c.write(block, fresh)
		}
		c.at.Layer, c.unflushed = 3, 2
		c.write(1, above)
		c.write(4, above)
		c.power()
		c.wantOneOf("a first write below", 0, lower[:bs], fresh)
		c.wantOneOf("one below, and another", 1, lower[bs:2*bs], fresh, above)
		c.wantOneOf("an overwrite below", 3, kept, fresh)
		c.wantOneOf("a first write above", 4, lower[4*bs:5*bs], above)
		c.wantOneOf("a write where nothing was", 9, none, fresh)
		for block := range uint32(10) {
			_, err := readAll(c.s, idA, storeapi.Access{Version: c.at.Version, Layer: 2, Frozen: true}, block*bs, bs)
			must(t, err)
		}
		must(t, c.s.Close())
	}
}

// cutOff is a replica with two layers, the lower one flushed, whose machine loses power.
type cutOff struct {
	t  *testing.T
	m  *disktest.Mem
	s  *Store
	at storeapi.Access

	under     []byte // the data that absent blocks show
	unflushed uint32 // as of ClearUnverified
}

func newCutOff(t *testing.T, seed uint64, lower []byte) *cutOff {
	m := crashDisk(seed)
	created(t, m, "cs")
	c := &cutOff{t: t, m: m, s: opened(t, m, "cs", Options{}), at: access}
	must(t, errors.Join(c.s.Prepare([]Preparation{preparation(idA)})...))
	if len(lower) > 0 {
		c.write(0, lower)
	}
	c.flush()
	c.at.Layer = 2
	return c
}

func (c *cutOff) write(block uint32, data []byte) {
	c.t.Helper()
	must(c.t, write(c.s, idA, c.at, block*bs, data))
}

func (c *cutOff) zero(block uint32) {
	c.t.Helper()
	must(c.t, c.s.Zero(idA, c.at, block*bs, bs, false))
}

func (c *cutOff) flush() {
	c.t.Helper()
	must(c.t, c.s.Flush(idA.File, c.at.Epoch))
}

// power cuts the power of all replicas, so no other one has the data.
func (c *cutOff) power() {
	c.t.Helper()
	c.m.Restart(true)
	_ = c.s.Close() // too late to save anything
	c.s = opened(c.t, c.m, "cs", Options{})
	c.at.Version++
	must(c.t, c.s.ClearUnverified(idA, c.at.Version, c.unflushed, false, nobody))
}

// wantOneOf checks that each sector of a block has one of the allowed contents, and returns the
// block.
func (c *cutOff) wantOneOf(what string, block uint32, values ...[]byte) []byte {
	c.t.Helper()
	got, err := readAll(c.s, idA, c.at, block*bs, bs)
	must(c.t, err)
	codes := make([]uint32, 1)
	must(c.t, c.s.Table(idA, c.at, block*bs, bs, codes, false))
	if codes[0] == chunk.Absent && c.under != nil {
		got = c.under
	}
	for at := 0; at < bs; at += sector {
		found := false
		for _, v := range values {
			found = found || bytes.Equal(got[at:at+sector], v[at:at+sector])
		}
		if !found {
			c.t.Fatalf("%s: sector %d begins with %x", what, at/sector, got[at:at+8])
		}
	}
	return got
}

// When the power of all replicas fails before a write is flushed, the flushed data that it
// overwrites survive, in whichever layer they are.
func TestAnUnflushedWriteLosesNothingBelow(t *testing.T) {
	effort.Slow(t)
	everyWay(t, testAnUnflushedWriteLosesNothingBelow)
}

func testAnUnflushedWriteLosesNothingBelow(t *testing.T) {
	none := make([]byte, bs)
	for seed := range effort.Seeds(t, 300) {
		lower := pattern(1, 8*bs)
		c := newCutOff(t, seed, lower)
		fresh := pattern(seed+2, 8*bs)
		of := func(data []byte, block int) []byte { return data[block*bs:][:bs] }
		c.zero(1)
		c.zero(6)
		kept := pattern(seed+1000, bs)
		c.write(2, kept)
		c.write(4, kept)
		c.flush()
		c.write(0, of(fresh, 0))
		c.write(1, of(fresh, 1))
		c.zero(2)
		c.write(2, of(fresh, 2))
		c.write(3, of(fresh, 3))
		c.zero(4)
		c.write(5, fresh[5*bs:7*bs])
		c.power()
		c.wantOneOf("a first write", 0, of(lower, 0), of(fresh, 0))
		c.wantOneOf("a write of what was zeroed and flushed", 1, none, of(fresh, 1))
		c.wantOneOf("a write of what was written, flushed and zeroed", 2, kept, none, of(fresh, 2))
		c.wantOneOf("zeroes", 4, kept, none)
		c.wantOneOf("a first write, of two blocks", 5, of(lower, 5), of(fresh, 5))
		c.wantOneOf("the second, zeroed and flushed", 6, none, of(fresh, 6))
		shown := c.wantOneOf("another first write", 3, of(lower, 3), of(fresh, 3))
		again := pattern(seed+2000, bs)
		c.write(3, again)
		c.power()
		c.wantOneOf("a write after a loss", 3, shown, again)
		must(t, c.s.Close())
	}
}

// An earlier write may have left data without a code. A later one that is refused for lack of space
// may have punched them. The next write must not assume that this is durable.
func TestAWriteThatFindsNoSpaceLeavesNothingForTheNext(t *testing.T) {
	bothWays(t, testAWriteThatFindsNoSpaceLeavesNothingForTheNext)
}

func testAWriteThatFindsNoSpaceLeavesNothingForTheNext(t *testing.T) {
	lower := pattern(1, 8*bs)
	for seed := range effort.Seeds(t, 50) {
		c := newCutOff(t, seed, lower)
		for block := range uint32(3) {
			c.zero(1 + block)
		}
		l := c.s.lookup(idA).top()
		_, err := l.f.WriteAt(pattern(2, bs), l.offset(0)) // its code was lost with the power
		must(t, errors.Join(err, l.f.Sync()))
		c.flush()
		limited(t, c.m, c.s, 0)
		refused := pattern(3, 4*bs)
		wantErr(t, write(c.s, idA, c.at, 0, refused), storeapi.ErrNoSpace)
		shown := c.wantOneOf("a refused write", 0, lower[:bs], refused[:bs]) // it may have used the space that it punched
		c.m.Limit(0)
		fresh := pattern(4, bs)
		c.write(0, fresh)
		c.power()
		c.wantOneOf("a first write", 0, lower[:bs], shown, fresh)
		must(t, c.s.Close())
	}
}

// Writes that a power cut or a discard has undone do not come back with the next power cut, even
// without a lower layer.
func TestWhatWasUndoneDoesNotComeBack(t *testing.T) { everyWay(t, testWhatWasUndoneDoesNotComeBack) }

func testWhatWasUndoneDoesNotComeBack(t *testing.T) {
	none, old := make([]byte, bs), pattern(1, 2*bs)
	for seed := range effort.Seeds(t, 300) {
		c := newCutOff(t, seed, old)
		c.at.Layer = 1
		lost, fresh := pattern(seed+2, bs), pattern(seed+1000, bs)
		c.zero(0)
		c.write(9, lost)
		c.power()
		discarded := c.wantOneOf("zeroes", 0, old[:bs], none)
		first := c.wantOneOf("a first write", 9, none, lost)
		c.flush()
		c.write(0, fresh)
		c.write(9, fresh)
		c.power()
		c.wantOneOf("a write of what was zeroed", 0, discarded, fresh)
		c.wantOneOf("a write after a loss", 9, first, fresh)
		must(t, c.s.Close())
	}
}

// The same holds for such data in the base of a rebuild.
func TestWhatWasUndoneInABaseDoesNotComeBack(t *testing.T) {
	everyWay(t, testWhatWasUndoneInABaseDoesNotComeBack)
}

func testWhatWasUndoneInABaseDoesNotComeBack(t *testing.T) {
	none, old := make([]byte, bs), pattern(1, 2*bs)
	for seed := range effort.Seeds(t, 100) {
		from, _ := memStore(t, idA)
		must(t, write(from, idA, access, 0, old))
		must(t, from.Zero(idA, access, 0, bs, false))
		must(t, from.BumpVersions(7, 1, []storeapi.ChunkVersion{{Index: 0, Version: 2}}))
		c := newCutOff(t, seed, old)
		c.at.Layer = 1
		c.zero(0)
		c.write(9, pattern(seed+2, bs))
		c.m.Restart(true)
		_ = c.s.Close() // too late to save anything
		c.s, c.at.Version = opened(t, c.m, "cs", Options{}), 2
		must(t, errors.Join(c.s.Prepare([]Preparation{rebuilt(idA, 2, 1)})...))
		pullAll(t, from, c.s, idA, 2, 2, 1, nothing, nothing)
		must(t, errors.Join(c.s.SyncReplica(idA, 2), c.s.Promote(idA, 2)))
		fresh := pattern(seed+1000, bs)
		c.write(0, fresh)
		c.write(9, fresh)
		c.power()
		c.wantOneOf("a write of what was zeroed", 0, none, fresh)
		c.wantOneOf("a first write", 9, none, fresh)
		must(t, errors.Join(c.s.Close(), from.Close()))
	}
}

// The same holds for writes that were refused for lack of space. They leave no data that take
// space.
func TestWhatWasRefusedTakesNoSpaceAndDoesNotComeBack(t *testing.T) {
	everyWay(t, testWhatWasRefusedTakesNoSpaceAndDoesNotComeBack)
}

func testWhatWasRefusedTakesNoSpaceAndDoesNotComeBack(t *testing.T) {
	none, refused := make([]byte, bs), pattern(2, 2*bs)
	for seed := range effort.Seeds(t, 50) {
		c := newCutOff(t, seed, nil)
		c.at.Layer = 1
		limited(t, c.m, c.s, 2)
		_, free, _ := c.m.Space("cs")
		wantErr(t, write(c.s, idA, c.at, 0, refused), storeapi.ErrNoSpace)
		wantErr(t, c.s.WriteAtomic(idA, c.at, 0, sumsOf(idA, 0, refused), refused), storeapi.ErrNoSpace)
		if _, now, _ := c.m.Space("cs"); now != free {
			t.Errorf("%d bytes were free, and are %d after writes that were refused", free, now)
		}
		c.m.Limit(0)
		c.flush()
		fresh := pattern(seed+1000, bs)
		c.write(0, fresh)
		c.power()
		c.wantOneOf("a first write", 0, none, fresh)
		must(t, c.s.Close())
	}
}
