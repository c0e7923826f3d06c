package loss

import "slices"

// blockSet lists the start and the end of each run of blocks, in ascending order.
type blockSet []uint32

func (s blockSet) has(block uint32) bool {
	edges, _ := slices.BinarySearch(s, block+1)
	return edges%2 == 1
}

func (s blockSet) count() (n uint64) {
	for i := 1; i < len(s); i += 2 {
		n += uint64(s[i] - s[i-1])
	}
	return n
}

func (s blockSet) combine(other blockSet, keep func(inFirst, inOther bool) bool) (out blockSet) {
	edges := slices.Concat(s, other)
	slices.Sort(edges)
	for _, block := range edges {
		if inRun := len(out)%2 == 1; keep(s.has(block), other.has(block)) != inRun {
			out = append(out, block)
		}
	}
	return out
}

func (s blockSet) union(other blockSet) blockSet {
	return s.combine(other, func(a, b bool) bool { return a || b })
}

func (s blockSet) intersect(other blockSet) blockSet {
	return s.combine(other, func(a, b bool) bool { return a && b })
}

func (s blockSet) without(other blockSet) blockSet {
	return s.combine(other, func(a, b bool) bool { return a && !b })
}
