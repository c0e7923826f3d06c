package repo

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
)

// Range is a range of a backup's device, in bytes.
type Range struct {
	Volume         string
	Offset, Length int64
}

func (r Range) end() int64 { return r.Offset + r.Length }

// salvage collects the ranges that were replaced with zeros. It is safe for concurrent use.
type salvage struct {
	mu   sync.Mutex
	lost map[ID][]Range // by backup; ascending, and not adjacent
}

// Salvaging returns a view of the repository in which Read and Device return zeros for damaged
// data, instead of failing. The caller must report Lost afterwards. An unavailable store is still
// an error.
func (r *Repository) Salvaging() *Repository {
	view := *r
	view.salvage = &salvage{lost: map[ID][]Range{}}
	return &view
}

// Lost returns the ranges that a salvaging view has replaced with zeros so far, by volume and
// offset.
func (r *Repository) Lost() (all []Range) {
	if r.salvage == nil {
		return nil
	}
	r.salvage.mu.Lock()
	defer r.salvage.mu.Unlock()
	for _, list := range r.salvage.lost {
		all = append(all, list...)
	}
	slices.SortFunc(all, func(a, b Range) int { return cmp.Or(cmp.Compare(a.Volume, b.Volume), cmp.Compare(a.Offset, b.Offset)) })
	return all
}

// IntactUpto limits an offset that Read has passed to the beginning of the backup's first lost
// range. An interrupted restore must resume no later, or it would not report that range.
func (r *Repository) IntactUpto(b *Backup, offset int64) int64 {
	if r.salvage == nil {
		return offset
	}
	r.salvage.mu.Lock()
	defer r.salvage.mu.Unlock()
	if list := r.salvage.lost[b.ID]; len(list) > 0 {
		return min(offset, list[0].Offset)
	}
	return offset
}

func (s *salvage) lose(b *Backup, offset, length int64) {
	end := min(offset+length, b.Size)
	if offset >= end {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	list := s.lost[b.ID]
	first, _ := slices.BinarySearchFunc(list, offset, func(r Range, offset int64) int { return cmp.Compare(r.end(), offset) })
	last := first
	for ; last < len(list) && list[last].Offset <= end; last++ {
		offset, end = min(offset, list[last].Offset), max(end, list[last].end())
	}
	s.lost[b.ID] = slices.Replace(list, first, last, Range{b.Volume, offset, end - offset})
}

// losePages does nothing without pages, so the receiver may then be nil.
func (s *salvage) losePages(b *Backup, block int64, pages bitSet) {
	if pages == (bitSet{}) {
		return
	}
	for first, length := range pages.runs() {
		s.lose(b, block*BlockSize+int64(first)*pageSize, int64(length)*pageSize)
	}
}

// skips reports whether a salvage continues after an error.
func (r *reader) skips(ctx context.Context, err error) bool {
	if r.salvage == nil || !errors.Is(err, ErrDamaged) && !errors.Is(err, syscall.EIO) {
		return false
	}
	if cause, found := errors.AsType[packError](err); found {
		if known, _ := r.reported.ContainsOrAdd(cause.pack, true); !known {
			_ = r.markDamaged(ctx, cause.pack) // the credentials may be read-only
		}
	}
	return true
}

// walkBackup visits the non-zero blocks of a backup in a range of block numbers. A salvage skips
// the subtrees whose nodes are damaged.
func (r *reader) walkBackup(ctx context.Context, b *Backup, from, to int64, visit func(block int64, at content) error) error {
	if r.salvage == nil {
		return r.walkBlocks(ctx, b.tree, from, to, visit)
	}
	return r.walk(ctx, b.tree, func(at content, level int, first int64) (bool, error) {
		if first >= to || first+span(level) <= from {
			return false, nil
		} else if level == 0 {
			return false, visit(first, at)
		}
		_, err := r.node(ctx, at.ref) // the walk finds it in the cache
		if r.skips(ctx, err) {
			r.salvage.lose(b, first*BlockSize, span(level)*BlockSize)
			return false, nil
		}
		return true, err
	})
}

// readBlocks fills in the data of a run. If that is damaged, a salvage reads each blob by itself.
func (r *reader) readBlocks(ctx context.Context, run []storedBlock) error {
	if err := r.readRun(ctx, run); !r.skips(ctx, err) {
		return err
	}
	for i := range run {
		if err := r.salvageBlock(ctx, &run[i]); err != nil {
			return err
		}
	}
	return nil
}

// salvageBlock reads what is left of a block and its patch. The pages of a lost patch become zeros,
// because the stored block has outdated data there.
func (r *reader) salvageBlock(ctx context.Context, b *storedBlock) error {
	buffer := getBuffer()
	defer buffer.release()
	b.buffer = getBuffer()
	b.data = b.buffer[:BlockSize]
	clear(b.data)
	data, err := r.readBlob(ctx, b.ref, buffer)
	if err != nil && !r.skips(ctx, err) {
		return err
	}
	for page := copy(b.data, data) / pageSize; page < pagesPerBlock; page++ {
		b.lost.add(uint8(page))
	}
	if b.patch.isZero() {
		return nil
	}
	if data, err = r.readBlob(ctx, b.patch.ref, buffer); err != nil && !r.skips(ctx, err) {
		return err
	}
	if b.lost = b.lost.without(b.patch.pages); !b.patch.apply(b.data, data) {
		b.patch.apply(b.data, make([]byte, b.patch.pages.count()*pageSize))
		b.lost = b.lost.union(b.patch.pages)
	}
	return nil
}
