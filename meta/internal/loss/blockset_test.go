package loss

import (
	"math/bits"
	"slices"
	"testing"
)

func setOf(mask uint) (s blockSet) {
	for edges := mask ^ mask<<1; edges != 0; edges &= edges - 1 {
		s = append(s, uint32(bits.TrailingZeros(edges)))
	}
	return s
}

func TestBlockSetsAgreeWithBitmaps(t *testing.T) {
	for a := range uint(64) {
		for b := range uint(64) {
			x, y := setOf(a), setOf(b)
			got, want := []blockSet{x.union(y), x.intersect(y), x.without(y)}, []blockSet{setOf(a | b), setOf(a & b), setOf(a &^ b)}
			if !slices.EqualFunc(got, want, slices.Equal) || x.count() != uint64(bits.OnesCount(a)) {
				t.Fatalf("%v (%d blocks) and %v give %v, want %v", x, x.count(), y, got, want)
			}
		}
	}
}
