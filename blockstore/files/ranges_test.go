package files_test

import (
	"math"
	"syscall"
	"testing"
	"time"

	"pstorage/blockstore/files"
)

func TestNamesAndTimesThatTheClusterCannotStore(t *testing.T) {
	t.Parallel()
	h, ctx := start(t).mount(t), t.Context()
	const latin1 = "caf\xe9"
	f, err := h.Create(ctx, files.Root, "f", files.New{})
	wants(t, "create", err, 0)
	_, err = h.Lookup(ctx, files.Root, latin1)
	wants(t, "lookup", err, syscall.ENOENT)
	_, err = h.Create(ctx, files.Root, latin1, files.New{})
	wants(t, "create", err, syscall.EILSEQ)
	_, err = h.Create(ctx, files.Root, "link", files.New{Kind: files.Symlink, Target: latin1})
	wants(t, "link", err, syscall.EILSEQ)
	wants(t, "rename", h.Rename(ctx, files.Root, "f", files.Root, latin1, files.Replace), syscall.EILSEQ)
	wants(t, "remove", h.Remove(ctx, files.Root, latin1, files.Regular), syscall.ENOENT)
	wants(t, "set an attribute", h.SetAttribute(ctx, f.ID, latin1, nil, files.CreateOrReplace), syscall.EILSEQ)
	wants(t, "remove an attribute", h.RemoveAttribute(ctx, f.ID, latin1), syscall.ENODATA)

	for seconds, year := range map[int64]int{-1: 1969, 1 << 33: 2242, 1 << 34: 2262, math.MaxInt64: 2262, -1 << 34: 1677, math.MinInt64: 1677} {
		at := time.Unix(seconds, 999_999_999)
		got, err := h.Change(ctx, f.ID, files.Changes{Accessed: &at, Modified: &at})
		if err != nil || got.Accessed.UTC().Year() != year || got.Modified.UTC().Year() != year {
			t.Errorf("%d s: %v and %v, %v; want the year %d", seconds, got.Accessed, got.Modified, err, year)
		}
	}
}
