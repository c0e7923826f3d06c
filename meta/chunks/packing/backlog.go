package packing

import (
	"cmp"
	"slices"

	"pstorage/meta/chunks/chunkset"
	"pstorage/meta/fsm"
)

// maxRanked is how many chunks of a walk are converted in the order of their gain.
const maxRanked = 4096

// candidate is a chunk that a walk has selected.
type candidate struct {
	key  fsm.ChunkKey
	gain int64
}

// backlog has all chunks that a walk has selected, so that the jobs need no further walk. Those
// beyond maxRanked take about a bit each.
type backlog struct {
	ranked []candidate
	rest   chunkset.Set
}

func (b *backlog) add(some ...candidate) {
	if b.ranked = append(b.ranked, some...); len(b.ranked) > 2*maxRanked {
		b.rank()
	}
}

func (b *backlog) rank() {
	slices.SortStableFunc(b.ranked, func(x, y candidate) int { return cmp.Compare(y.gain, x.gain) })
	n := min(len(b.ranked), maxRanked)
	for _, c := range b.ranked[n:] {
		b.rest.Add(c.key)
	}
	b.ranked = b.ranked[:n]
}

// drain yields each chunk, the ranked ones first. It can be used once.
func (b *backlog) drain(yield func(fsm.ChunkKey) bool) {
	b.rank()
	for _, c := range b.ranked {
		if !yield(c.key) {
			return
		}
	}
	for b.rest.Len() > 0 {
		for _, k := range b.rest.Some(maxRanked) {
			if b.rest.Remove(k); !yield(k) {
				return
			}
		}
	}
}
