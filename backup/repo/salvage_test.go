package repo

import (
	"maps"
	"slices"
	"testing"

	"pstorage/backup/objects"
)

// without returns a copy that has zeros in some ranges.
func (m image) without(lost []Range) image {
	m.pages = maps.Clone(m.pages)
	maps.DeleteFunc(m.pages, func(n int64, _ uint64) bool {
		return slices.ContainsFunc(lost, func(r Range) bool { return n*page >= r.Offset && n*page < r.end() })
	})
	return m
}

func TestASalvageLosesOnlyWhatIsDamaged(t *testing.T) {
	const leaf = fanout * BlockSize
	blockAt := func(f fixture, s saved, number int64) content {
		n, err := f.newReader().leaf(t.Context(), s.tree, number)
		f.ok(err)
		return n.child(slotOf(number, 1))
	}
	for what, c := range map[string]struct {
		blob func(fixture, saved) ref
		lost []Range
	}{
		"a block": {func(f fixture, s saved) ref { return blockAt(f, s, 2).ref }, []Range{{"vm", 2 * BlockSize, BlockSize}}},
		"a patch": {func(f fixture, s saved) ref { return blockAt(f, s, 1).patch.ref }, []Range{{"vm", BlockSize + page, page}}},
		"a patched block": {func(f fixture, s saved) ref { return blockAt(f, s, 1).ref },
			[]Range{{"vm", BlockSize, page}, {"vm", BlockSize + 2*page, BlockSize - 2*page}}},
		"the root": {func(_ fixture, s saved) ref { return s.tree }, []Range{{"vm", 0, leaf + 2*BlockSize}}},
		"a leaf": {func(f fixture, s saved) ref {
			r := f.newReader()
			return must(r.node(t.Context(), must(r.node(t.Context(), s.tree))[0].ref))[0].ref
		}, []Range{{"vm", 0, leaf}}},
	} {
		t.Run(what, func(t *testing.T) {
			f := newFixture(t)
			f.packSize = defaultPackSize
			first := f.save("vm", newImage(leaf+2*BlockSize).filled(8, 0, 1, 2, 3, fanout), saved{})
			s := f.save("vm", first.image.with(pagesPerBlock+1, 9), first)
			blob := c.blob(f, s)
			f.alter(blob.pack.key(), func(p []byte) []byte { p[blob.offset+20] ^= 1; return p })
			left := saved{s.Backup, s.image.without(c.lost)}

			view := f.readOnly().Salvaging()
			f.ok(restore(t.Context(), view, left))
			if got := view.Lost(); !slices.Equal(got, c.lost) || view.IntactUpto(s.Backup, s.Size) != c.lost[0].Offset {
				t.Errorf("lost %v, want %v", got, c.lost)
			}
			served := fixture{f.Salvaging(), t, f.memory}
			if served.serves(left, 4); !slices.Equal(served.Lost(), c.lost) {
				t.Errorf("the device lost %v, want %v", served.Lost(), c.lost)
			}
			f.restores(f.save("vm", s.image, s))
		})
	}
}

func TestASalvageMergesRangesAndFailsWithoutItsStore(t *testing.T) {
	f := newFixture(t)
	s := f.save("vm", newImage(tebibyte, firstBlocks(9)...), saved{})
	f.lose(packID{s.ID, 1})
	view, want := f.Salvaging(), []Range{{"vm", 3 * BlockSize, 3 * BlockSize}}
	if f.ok(restore(t.Context(), view, saved{s.Backup, s.image.without(want)})); !slices.Equal(view.Lost(), want) {
		t.Errorf("lost %v", view.Lost())
	}
	down := f.through(func(string, string, func() error) error { return objects.ErrUnavailable }).Salvaging()
	f.fails(restore(t.Context(), down, s), objects.ErrUnavailable)
}
