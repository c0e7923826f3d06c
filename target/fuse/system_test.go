package fuse

import (
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pstorage/blockstore/files"
)

func TestOnlyAnEmptyFileHasNoBlocks(t *testing.T) {
	for _, c := range []struct{ size, space, blocks int64 }{{0, 0, 0}, {1 << 20, 0, 1}, {1 << 20, 4096, 8}} {
		var got fuse.Attr
		if fillAttributes(files.Info{Size: c.size, Space: c.space}, &got); int64(got.Blocks) != c.blocks {
			t.Errorf("%+v: %d blocks", c, got.Blocks)
		}
	}
}
