package repo

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
)

// packUsage describes the referenced blobs of a pack.
type packUsage struct {
	blobs bitSet
	bytes int64
	end   int64 // of the last one, in the original version
}

// size returns the size of a version with just these blobs.
func (u packUsage) size() int64 { return u.bytes + trailerSize(u.blobs.count()) }

// usage records which blobs a set of trees references. Its size depends on the number of packs,
// not of blobs. It is safe for concurrent use.
type usage struct {
	mu    sync.Mutex
	packs map[packID]packUsage
}

func newUsage() *usage { return &usage{packs: map[packID]packUsage{}} }

// ids returns the packs. No other goroutine may add any.
func (u *usage) ids() []packID { return slices.Collect(maps.Keys(u.packs)) }

// add reports whether the blob was not yet recorded.
func (u *usage) add(blob ref) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	p := u.packs[blob.pack]
	if p.blobs.has(blob.index) {
		return false
	}
	p.blobs.add(blob.index)
	p.bytes, p.end = p.bytes+int64(blob.length), max(p.end, int64(blob.offset)+int64(blob.length))
	u.packs[blob.pack] = p
	return true
}

// addTrees records everything that the trees reference, and reads each shared node once. For a
// damaged node it calls onDamage, possibly concurrently, and continues unless that fails.
func (u *usage) addTrees(ctx context.Context, r *reader, trees []ref, onDamage func(tree int, at ref, err error) error) error {
	return inParallel(ctx, parallelRequests, len(trees), func(ctx context.Context, i int) error {
		return r.walk(ctx, trees[i], func(at content, level int, _ int64) (bool, error) {
			if !at.patch.isZero() {
				u.add(at.patch.ref)
			}
			if !u.add(at.ref) || level == 0 {
				return false, nil
			}
			_, err := r.node(ctx, at.ref) // the walk finds it in the cache
			if errors.Is(err, ErrDamaged) {
				return false, onDamage(i, at.ref, err)
			}
			return true, err
		})
	})
}
