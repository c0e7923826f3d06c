package cache

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
)

func TestTheSizeIsWhatTheSSDCanSpare(t *testing.T) {
	const gb = 1 << 30
	for _, c := range []struct{ total, free, want int64 }{
		{100 * gb, 80 * gb, 60 * gb},
		{100 * gb, 21 * gb, gb},
		{100 * gb, 21*gb - 1, 0},
		{8 * gb, 8 * gb, 0},
		{4000 * gb, 4000 * gb, MaxSize},
	} {
		if got, err := AutoSize(c.total, c.free); got != c.want || errors.Is(err, ErrTooSmall) != (c.want == 0) {
			t.Errorf("%+v: %d, %v", c, got, err)
		}
	}
}

func TestARealFileIsKeptAndHasOneUser(t *testing.T) {
	path := filepath.Join(t.TempDir(), fileName)
	synctest.Test(t, func(t *testing.T) {
		h, truth := &host{t: t}, blocktest.Bytes(1, MinSize)
		var err error
		h.Cache, err = Open(t.Context(), path, Options{Size: 8 * MinSize})
		h.must(err)
		u := h.open(demo, 1, truth)
		u.warm(block.Size, 3*SlotSize)
		u.Detach(true)
		if _, err := Open(t.Context(), path, Options{}); !errors.Is(err, ErrInUse) {
			t.Errorf("a second user: %v", err)
		}
		h.must(h.Close(t.Context()))
		h.Cache, err = Open(t.Context(), path, Options{})
		h.must(err)
		h.open(demo, 2, truth).expect(true, block.Size, 3*SlotSize)
		h.must(h.Close(t.Context()))
	})
	if info, err := os.Stat(path); err != nil || info.Mode() != fileMode {
		t.Errorf("%v, %v", info, err)
	}
}

// The cache has no checksums, which would hide an outdated page as a miss.
func TestThePageCacheFollowsWritesOfARealFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), fileName)
	synctest.Test(t, func(t *testing.T) {
		h := &host{t: t}
		var err error
		h.Cache, err = Open(t.Context(), path, Options{Size: 8 * MinSize, NoChecksums: true})
		h.must(err)
		u := h.open(demo, 1, blocktest.Bytes(1, MinSize))
		for seed := range uint64(20) {
			u.write(SlotSize-block.Size, blocktest.Bytes(seed, 2*block.Size))
			u.warm(0, 2*SlotSize)
			u.expect(true, 0, 2*SlotSize)
			u.expect(true, SlotSize-512, 1024)
		}
		h.must(h.Close(t.Context()))
	})
}

func TestOtherFilesAreLeftAsTheyAre(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string][]byte{"text": []byte("precious"), "image": make([]byte, 2*block.Size), "data": blocktest.Bytes(1, block.Size)} {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, content, 0o644); err != nil {
			t.Fatal(err)
		}
		_, err := Open(t.Context(), path, Options{Size: MinSize})
		if now, _ := os.ReadFile(path); !errors.Is(err, ErrForeign) || !bytes.Equal(now, content) {
			t.Errorf("%s: %v; it has %d bytes", name, err, len(now))
		}
	}
	if _, err := Open(t.Context(), dir, Options{Size: MinSize}); !errors.Is(err, ErrForeign) {
		t.Errorf("a folder: %v", err)
	}
}
