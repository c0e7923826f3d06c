package repo

import (
	"bytes"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/effort"
)

// denseBlock is the number of pages with which a block may have the largest patch.
const denseBlock = 2 * maxPatchPages

// serves compares the first blocks of a backup's device with its image.
func (f fixture) serves(s saved, blocks int64) {
	f.t.Helper()
	d := f.Device(s.Backup)
	defer d.Close()
	r := blocktest.Read(0, min(blocks*BlockSize, d.Size()))
	if blocktest.Must(f.t, d, r); !bytes.Equal(r.Data, s.image.bytes(0, r.Length)) {
		f.t.Fatal("the device returned wrong data")
	}
}

func TestAPatchGrowsUntilItsBlockIsStoredAgain(t *testing.T) {
	f := newFixture(t)
	s := f.save("vm", newImage(BlockSize).filled(denseBlock, 0), saved{})
	for step, read := range []int64{16 * page, 32 * page, BlockSize, 16 * page} {
		next, previous := s.image, s
		for n := range int64(16) {
			next = next.with(pagesPerBlock-1-int64(step)*32-n*2, uint64(n)+1)
		}
		if s = f.save("vm", next, s); s.Stats.Read != read || s.Stats.Uploaded > read+page {
			t.Errorf("step %d: %+v, want to read %d", step, s.Stats, read)
		}
		f.delete(previous)
		f.prune(PruneOptions{})
		f.restores(s)
		f.isHealthy()
	}
}

func TestRandomWritesMatchTheModel(t *testing.T) {
	effort.Slow(t)
	const blocks = 3
	random, f := rand.New(rand.NewPCG(1, 2)), newFixture(t)
	s := f.save("vm", newImage(blocks*BlockSize-page-512).filled(denseBlock, 0, 1).filled(8, 2), saved{})
	for step := range 20 {
		next := s.image
		if step == 10 {
			next.size = blocks * BlockSize
			next = next.with(blocks*pagesPerBlock-2, 1000) // the page in which the volume ended
		}
		for range 1 + random.IntN(4) {
			edge := random.Int64N(blocks+1)*pagesPerBlock - 6 + random.Int64N(8)
			first := []int64{edge, random.Int64N(blocks * pagesPerBlock)}[random.IntN(2)]
			for n := max(first, 0); n < first+1+random.Int64N(8) && n*page < next.size; n++ {
				next = next.with(n, random.Uint64N(4))
			}
		}
		s = f.save("vm", next, s)
		f.restores(s)
		f.serves(s, blocks)
	}
}

func TestEqualBlocksKeepTheirOwnPatches(t *testing.T) {
	f := newFixture(t)
	m := newImage(4 * BlockSize)
	for n := range int64(4 * 4) {
		m.pages[n/4*pagesPerBlock+n%4] = uint64(n%4) + 1
	}
	first := f.save("vm", m, saved{})
	second := f.save("vm", m.with(5, 9).with(pagesPerBlock+6, 9).with(2*pagesPerBlock+6, 10), first)
	if second.Stats.Read != 3*page || second.Stats.Uploaded > 3*page {
		t.Errorf("%+v", second.Stats)
	}
	f.delete(first)
	f.prune(PruneOptions{})
	reverted := f.save("vm", m, saved{})
	for _, s := range []saved{second, reverted} {
		f.restores(s)
		f.serves(s, 4)
	}
}

func TestABackupWithoutABaseReusesPatchedBlocks(t *testing.T) {
	f := newFixture(t)
	f.packSize = page // so that each block has a pack of its own
	first := f.save("vm", newImage(2*BlockSize).filled(8, 0, 1), saved{})
	patched := f.save("vm", first.image.with(9, 9).with(pagesPerBlock+9, 10), first).image
	for _, c := range []struct {
		what, volume string
		image        image
		pages        int64
	}{
		{"a lost base", "vm", patched, 0},
		{"another change", "vm", patched.with(1, 11), 2},
		{"a restored copy", "copy", patched.with(1, 11), 0},
	} {
		s := f.save(c.volume, c.image, saved{})
		if f.restores(s); s.Stats.Uploaded/page != c.pages {
			t.Errorf("%s: uploaded %d bytes, want %d pages", c.what, s.Stats.Uploaded, c.pages)
		}
	}
	f.alter(packID{upload: first.ID}.key(), flipFirst)
	f.restores(f.save("vm", patched, saved{}))
}

// After a volume has shrunk, the patch of its last block replaces the cut-off data with zeros.
func TestAPatchCanCoverPagesBeyondTheEnd(t *testing.T) {
	const end, beyond = 100, 200 // page numbers
	f := newFixture(t)
	s := f.save("vm", newImage(BlockSize).filled(denseBlock, 0).with(beyond, 7), saved{})
	s = f.save("vm", s.image.with(9, 9), s)
	next := s.image.with(beyond, 0)
	next.size = end * page
	s = f.save("vm", next, saved{})
	if s = f.save("vm", next.with(11, 11), s); s.Stats.Read != 2*page {
		t.Errorf("%+v, want to read the two patched pages before the end", s.Stats)
	}
	f.restores(s)
	next = s.image.with(13, 13)
	next.size = BlockSize
	f.restores(f.save("vm", next, s))
}

func TestABlockThatIsZeroedPageByPageTakesNoSpace(t *testing.T) {
	f := newFixture(t)
	s := f.save("vm", newImage(BlockSize).filled(4, 0), saved{})
	for n := range int64(4) {
		s = f.save("vm", s.image.with(n, 0), s)
		f.restores(s)
	}
	if s.Stats.Data != 0 {
		t.Errorf("%+v", s.Stats)
	}
}

func TestAdjacentPatchesShareARequest(t *testing.T) {
	f := newFixture(t)
	f.packSize = defaultPackSize
	first := f.save("vm", newImage(tebibyte).filled(2, firstBlocks(maxRunBlocks)...), saved{})
	next := first.image
	for b := range int64(maxRunBlocks) {
		next = next.with(b*pagesPerBlock+9, uint64(b)+1)
	}
	var requests atomic.Int64
	counted := f.through(func(_, _ string, send func() error) error { requests.Add(1); return send() })
	if f.ok(restore(t.Context(), counted, f.save("vm", next, first))); requests.Load() != treeLevels+2 {
		t.Errorf("%d requests, want one for each node, one for the blocks and one for the patches", requests.Load())
	}
}

func TestADamagedPatchIsFoundAndReplaced(t *testing.T) {
	f := newFixture(t)
	f.packSize = page // so that the patch has a pack of its own
	first := f.save("vm", newImage(2*BlockSize).filled(4, 0, 1), saved{})
	second := f.save("vm", first.image.with(9, 9), first)
	f.alter(packID{upload: second.ID}.key(), flipFirst)
	f.fails(restore(t.Context(), f.Repository, second), ErrDamaged)
	if result := f.check(1); len(result.Damaged) != 1 || result.Damaged[0].ID != second.ID || !strings.Contains(result.Problems[0], "altered") {
		t.Fatalf("check: %+v", result)
	}
	f.restores(first, f.save("vm", second.image.with(pagesPerBlock, 9), second))
}

func TestAPlanRecordsAllChangesOfABlockOrNone(t *testing.T) {
	p := plan{partial: make([]partialBlock, maxPartialBlocks-1, maxPartialBlocks)}
	for _, n := range []int64{1, 2, 3} {
		length := int64(page)
		if n == 1 {
			length *= maxPatchPages + 1
		}
		p.addPages(n, block.Extent{Offset: n * BlockSize, Length: length})
		p.addPages(n, block.Extent{Offset: (n+1)*BlockSize - 512, Length: 512})
	}
	for n, want := range map[int64]int{1: 0, 2: 2, 3: 0} {
		if changed, known := p.changedPages(n); changed.count() != want || known != (want > 0) {
			t.Errorf("block %d: %d pages, known %t", n, changed.count(), known)
		}
	}
}
