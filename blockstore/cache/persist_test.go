package cache

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/internal/damagetest"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// fillAll has a volume take every slot that it can.
func (u *user) fillAll() {
	for i := range int64(2 * MinSize / SlotSize) {
		u.read(i/2*SlotSize, 2*block.Size)
	}
}

// served returns how many of the ranges of fillAll the cache serves.
func (u *user) served() (n int) {
	for unit := range int64(MinSize / SlotSize) {
		if u.Volume.has(unit*SlotSize, 2*block.Size) && u.read(unit*SlotSize, 2*block.Size) {
			n++
		}
	}
	return n
}

// TestNoWrongBlockIsServedAfterACrashAtAnyStep has two lives of a cache use the same slots for
// different volumes, without checksums. Wherever they are cut off, the next start works, and serves
// right blocks or none.
func TestNoWrongBlockIsServedAfterACrashAtAnyStep(t *testing.T) {
	truths := [][]byte{blocktest.Bytes(1, MinSize), blocktest.Bytes(2, MinSize)}
	for step, cut := 1, true; cut; step++ {
		for seed := range uint64(4) {
			synctest.Test(t, func(t *testing.T) {
				h := &host{t: t, ssd: disktest.NewMem(seed), options: Options{Size: MinSize, NoChecksums: true}}
				h.ssd.Dies(step)
				cut = h.live(0, truths[0]) != nil || h.live(1, truths[1]) != nil
				h.ssd.Restart(seed > 0)
				h.must(h.start())
				served := h.open(ID{File: 0}, 2, truths[0]).served() + h.open(ID{File: 1}, 2, truths[1]).served()
				if !cut && served == 0 {
					t.Error("nothing was kept over a clean stop")
				}
			})
		}
	}
}

// live starts the cache, fills it with a volume, and stops it.
func (h *host) live(file uint64, truth []byte) error {
	if err := h.start(); err != nil {
		return err
	}
	u := h.open(ID{File: file}, 1, truth)
	u.fillAll()
	u.Detach(true)
	if !h.Stats().Working {
		return disk.ErrDead
	}
	return h.Close(context.Background())
}

func TestTheCacheIsEmptyAfterACrash(t *testing.T) {
	onHost(t, Options{Size: MinSize}, func(h *host) {
		u := h.booted(MinSize)
		u.fillAll()
		u.Detach(true)
		h.restart()
		if h.Stats().Used == 0 {
			t.Error("nothing was kept over a clean stop")
		}
		h.ssd.Restart(false)
		h.must(h.start())
		if n := h.Stats().Used; n != 0 {
			t.Errorf("%d bytes were kept over a crash", n)
		}
	})
}

func TestOtherOptionsEmptyTheCache(t *testing.T) {
	for o, kept := range map[Options]bool{{}: true, {Size: MinSize}: true, {Size: 2 * MinSize}: false, {NoChecksums: true}: false} {
		onHost(t, Options{Size: MinSize}, func(h *host) {
			u := h.booted(MinSize)
			u.warm(0, block.Size)
			u.Detach(true)
			h.options = o
			h.restart()
			h.open(demo, 2, u.truth).expect(kept, 0, block.Size)
		})
	}
}

func TestAnIndexLargerThanItsBufferIsKept(t *testing.T) {
	const slots = 2 * indexBuffer / (entrySize + sumsSize)
	onHost(t, Options{Size: slots * SlotSize}, func(h *host) {
		v := h.Attach(demo, Lease{})
		for place := range uint32(slots) {
			h.index.assign(place, v.generation, uint64(place)<<20)
			h.index.slots[place].valid, h.index.sums[place][place%slotBlocks] = blocks(place|1), place
		}
		v.Detach(true)
		before := h.index
		h.restart()
		for place, s := range before.slots {
			if h.index.slots[place] != s || h.index.sums[place] != before.sums[place] {
				t.Fatalf("slot %d: %+v, want %+v", place, h.index.slots[place], s)
			}
		}
	})
}

// sample returns the header and the index of a small cache that was closed clean.
func sample(t testing.TB) (head, index []byte) {
	f, err := disktest.NewMem(1).Create(fileName)
	if err != nil {
		t.Fatal(err)
	}
	c, err := New(unclosed{f}, Options{Size: MinSize})
	if err != nil {
		t.Fatal(err)
	}
	for i := range int64(2) {
		v := c.Attach(ID{demo.Cluster, demo.File + uint64(i), demo.Created}, Lease{Epoch: 5, Losses: uint64(i)})
		data, at := bytes.Repeat([]byte{'a' + byte(i)}, 2*block.Size), (3+i)*SlotSize+block.Size
		_, a := v.Lookup(data, at, nil)
		v.Fill(a, data, at)
		v.Detach(true)
	}
	head, index = make([]byte, headerSumAt+4), make([]byte, 2*(volumeSize+entrySize+sumsSize))
	err = c.Close(context.Background())
	_, headErr := f.ReadAt(head, 0)
	_, indexErr := f.ReadAt(index, indexAt(MinSize/SlotSize))
	if err := errors.Join(err, headErr, indexErr); err != nil {
		t.Fatal(err)
	}
	return head, index
}

type unclosed struct{ disk.File }

func (unclosed) Close() error { return nil }

// reopen starts a cache of MinSize in a file with this header and index.
func reopen(t *testing.T, head, index []byte) (*Cache, error) {
	f, err := disktest.NewMem(1).Create(fileName)
	if err != nil {
		t.Fatal(err)
	}
	_, headErr := f.WriteAt(head, 0)
	_, indexErr := f.WriteAt(index, indexAt(MinSize/SlotSize))
	if err := errors.Join(headErr, indexErr, f.Truncate(fileSize(MinSize/SlotSize))); err != nil {
		t.Fatal(err)
	}
	return New(f, Options{Size: MinSize})
}

func TestFormatIsUnchanged(t *testing.T) {
	head, index := sample(t)
	got := fmt.Sprintf("header\n%sindex at %d of %d bytes\n%s", hex.Dump(head), indexAt(MinSize/SlotSize), fileSize(MinSize/SlotSize), hex.Dump(index))
	path := filepath.Join("testdata", "cache.golden")
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(path); err != nil || got != string(want) {
		t.Errorf("%v:\n%s\nwant:\n%s", err, got, want)
	}
}

func TestAnyDamageOfHeaderOrIndexEmptiesTheCache(t *testing.T) {
	head, index := sample(t)
	if c, err := reopen(t, head, index); err != nil || c.Stats().Used != 2*SlotSize {
		t.Fatalf("the sample is not kept: %v", err)
	}
	for _, part := range [][]byte{head[len(magic):], index} {
		for i := range part {
			part[i] ^= 1
			if c, err := reopen(t, head, index); err != nil || c.Stats().Used != 0 {
				t.Fatalf("byte %d of %d is damaged, and the cache is not empty: %v", i, len(part), err)
			}
			part[i] ^= 1
		}
	}
}

func TestNoDamagedBlockIsServed(t *testing.T) {
	var good []byte
	onHost(t, Options{Size: MinSize}, func(h *host) { good = h.booted(1 << 20).truth[:block.Size] })
	for damage, bad := range damagetest.Variants(good, blocktest.Bytes(99, block.Size), 1) {
		onHost(t, Options{Size: MinSize}, func(h *host) {
			u := h.booted(1 << 20)
			copy(u.truth, good)
			u.warm(0, block.Size)
			h.overwrite(slotsAt+h.Stats().BootSize, append(bytes.Clone(bad), make([]byte, block.Size-len(bad))...))
			if u.read(0, block.Size) {
				t.Errorf("the block is served after %s", damage)
			}
		})
	}
}

// FuzzNew sets the checksums right, so that the decoders see the rest.
func FuzzNew(f *testing.F) {
	head, index := sample(f)
	f.Add(head, index)
	f.Fuzz(func(t *testing.T, head, index []byte) {
		if head = bytes.Clone(head); len(head) >= headerSumAt+4 {
			order.PutUint32(head[28:], crc32.Checksum(index, castagnoli))
			order.PutUint32(head[headerSumAt:], crc32.Checksum(head[:headerSumAt], castagnoli))
		}
		c, err := reopen(t, head, index)
		if errors.Is(err, ErrForeign) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		for k, place := range c.index.places {
			if c.index.slots[place].key != k || c.index.generations[k.generation] == nil {
				t.Fatalf("slot %d has %+v, and is listed as %+v", place, c.index.slots[place], k)
			}
		}
		for _, a := range []*area{&c.index.boot, &c.index.main} {
			if place, found := c.index.victim(a); !found || place < a.first || place >= a.first+a.size {
				t.Fatalf("the clock of %+v gives slot %d", a, place)
			}
		}
		if err := c.Close(context.Background()); err != nil {
			t.Fatal(err)
		}
	})
}
