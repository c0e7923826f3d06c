package repo

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"pstorage/backup"
	"pstorage/backup/objects"
	"pstorage/backup/objects/objectstest"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
)

const (
	page     = pageSize
	tebibyte = 1 << 40
)

var (
	password  = []byte("correct horse")
	errKilled = errors.New("killed")
)

// image is a sparse read-only device. Each page that is not zero holds the bytes of a seed.
type image struct {
	size    int64
	pages   map[int64]uint64
	content func(seed uint64, n int) []byte
}

// newImage returns an image with one page of data in each of the given blocks.
func newImage(size int64, blocks ...int64) image {
	m := image{size, map[int64]uint64{}, blocktest.Bytes}
	for _, b := range blocks {
		m.pages[b*pagesPerBlock] = uint64(b) + 1
	}
	return m
}

// filled returns a copy with count pages of data at the start of each of the given blocks. A block
// is patched only if it has several.
func (m image) filled(count int64, blocks ...int64) image {
	m.pages = maps.Clone(m.pages)
	for _, b := range blocks {
		for n := b * pagesPerBlock; n < b*pagesPerBlock+count; n++ {
			m.pages[n] = uint64(n) + 1<<32
		}
	}
	return m
}

func firstBlocks(n int64) (blocks []int64) {
	for b := range n {
		blocks = append(blocks, b)
	}
	return blocks
}

// with returns a copy in which a page has another seed. Seed 0 stands for zeros.
func (m image) with(number int64, seed uint64) image {
	m.pages = maps.Clone(m.pages)
	if m.pages[number] = seed; seed == 0 {
		delete(m.pages, number)
	}
	return m
}

func (m image) Size() int64  { return m.size }
func (m image) Close() error { return nil }

func (m image) bytes(offset, length int64) []byte {
	data := make([]byte, length+2*page)
	first := offset / page
	for n := first; n*page < offset+length; n++ {
		if seed := m.pages[n]; seed != 0 {
			copy(data[(n-first)*page:], m.content(seed, page))
		}
	}
	return data[offset%page:][:length]
}

func (m image) Submit(batch []*block.Request) {
	for _, r := range batch {
		if r.Err = block.Check(r, m.size); r.Err == nil {
			copy(r.Data, m.bytes(r.Offset, r.Length))
		}
	}
	block.CompleteAll(batch)
}

func (m image) Extents(_ context.Context, offset, length int64, _ int) ([]block.Extent, error) {
	return m.extent(slices.Sorted(maps.Keys(m.pages)), offset, length, true), nil
}

// extent describes the page at offset if it is one of the given pages, or else the gap to the next.
func (m image) extent(pages []int64, offset, length int64, gapsAreZero bool) []block.Extent {
	i, found := slices.BinarySearch(pages, offset/page)
	if found {
		return []block.Extent{{Offset: offset, Length: min(page, length), Allocated: true, Zero: m.pages[pages[i]] == 0}}
	}
	if i < len(pages) {
		length = min(length, pages[i]*page-offset)
	}
	return []block.Extent{{Offset: offset, Length: length, Zero: gapsAreZero}}
}

func (m image) since(base image) backup.Changed {
	var changed []int64
	for _, n := range slices.Concat(slices.Collect(maps.Keys(m.pages)), slices.Collect(maps.Keys(base.pages))) {
		if m.pages[n] != base.pages[n] {
			changed = append(changed, n)
		}
	}
	slices.Sort(changed)
	return func(_ context.Context, offset, length int64, _ int) ([]block.Extent, error) {
		return m.extent(changed, offset, length, false), nil
	}
}

// saved is a backup with the contents that it must have.
type saved struct {
	*Backup
	image image
}

// save backs an image up, incrementally if there is a base.
func save(ctx context.Context, r *Repository, volume string, m image, base saved) (saved, error) {
	s := Source{Volume: volume, Device: m}
	if base.Backup != nil {
		s.Base, s.Changed = base.Backup, m.since(base.image)
	}
	b, err := r.Create(ctx, s)
	return saved{b, m}, err
}

var errWrongData = errors.New("WRONG DATA")

// restore compares a backup with its image.
func restore(ctx context.Context, r *Repository, s saved) error {
	missing := maps.Clone(s.image.pages)
	err := r.Read(ctx, s.Backup, 0, func(offset int64, data []byte) error {
		if !bytes.Equal(data, s.image.bytes(offset, min(BlockSize, s.image.size-offset))) {
			return fmt.Errorf("%w at offset %d", errWrongData, offset)
		}
		maps.DeleteFunc(missing, func(n int64, _ uint64) bool { return n/pagesPerBlock == offset/BlockSize })
		return nil
	})
	if err == nil && (len(missing) > 0 || s.Size != s.image.size) {
		return fmt.Errorf("%w: size %d, missing pages %v", errWrongData, s.Size, missing)
	}
	return err
}

// hookedStore passes each request to a function, which may delay it, drop it or lose its reply.
type hookedStore struct {
	objects.Store
	hook func(method, key string, send func() error) error
}

func (s hookedStore) Put(ctx context.Context, key string, data []byte) error {
	return s.hook("put", key, func() error { return s.Store.Put(ctx, key, data) })
}

func (s hookedStore) Get(ctx context.Context, key string) (data []byte, err error) {
	err = s.hook("get", key, func() (err error) { data, err = s.Store.Get(ctx, key); return err })
	return data, err
}

func (s hookedStore) ReadAt(ctx context.Context, key string, p []byte, offset int64) error {
	return s.hook("get", key, func() error { return s.Store.ReadAt(ctx, key, p, offset) })
}

func (s hookedStore) Delete(ctx context.Context, key string) error {
	return s.hook("delete", key, func() error { return s.Store.Delete(ctx, key) })
}

// List counts as one request for each 1,000 objects, as in S3.
func (s hookedStore) List(ctx context.Context, prefix string) iter.Seq2[objects.Info, error] {
	return func(yield func(objects.Info, error) bool) {
		var all []objects.Info
		err := s.hook("list", prefix, func() error {
			for info, err := range s.Store.List(ctx, prefix) {
				if err != nil {
					return err
				}
				all = append(all, info)
			}
			return nil
		})
		for i := 0; i < len(all) && err == nil; i++ {
			if i > 0 && i%1000 == 0 {
				err = s.hook("list", prefix, func() error { return nil })
			}
			if err == nil && !yield(all[i], nil) {
				return
			}
		}
		if err != nil {
			yield(objects.Info{}, err)
		}
	}
}

// fixture is a repository in memory whose packs hold about three blocks of an image.
type fixture struct {
	*Repository
	t      *testing.T
	memory *objectstest.Memory
}

func newFixture(t *testing.T) fixture {
	t.Helper()
	f := fixture{t: t, memory: objectstest.NewMemory()}
	var err error
	f.Repository, err = initWithCost(t.Context(), f.memory, password, cheapCost)
	f.ok(err)
	f.packSize = 3 * page
	return f
}

func (f fixture) ok(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f fixture) fails(err, want error) {
	f.t.Helper()
	if !errors.Is(err, want) {
		f.t.Fatalf("got error %v, want %v", err, want)
	}
}

// through returns the repository as another host sees it.
func (f fixture) through(hook func(method, key string, send func() error) error) *Repository {
	r := *f.Repository
	r.store = hookedStore{f.memory, hook}
	return &r
}

// killedAt returns a host that dies when it sends a request. That request still takes effect.
func (f fixture) killedAt(request int64) *Repository {
	var sent atomic.Int64
	return f.through(func(_, _ string, send func() error) error {
		n := sent.Add(1)
		if n < request {
			return send()
		} else if n == request {
			_ = send()
		}
		return errKilled
	})
}

func (f fixture) save(volume string, m image, base saved) saved {
	f.t.Helper()
	s, err := save(f.t.Context(), f.Repository, volume, m, base)
	f.ok(err)
	return s
}

func (f fixture) restores(all ...saved) {
	f.t.Helper()
	for _, s := range all {
		f.ok(restore(f.t.Context(), f.Repository, s))
	}
}

func (f fixture) delete(s saved) {
	f.t.Helper()
	f.ok(f.Delete(f.t.Context(), s.Backup))
}

func (f fixture) prune(o PruneOptions) PruneResult {
	f.t.Helper()
	result, err := f.Prune(f.t.Context(), o)
	f.ok(err)
	return result
}

func (f fixture) check(sample float64) CheckResult {
	f.t.Helper()
	result, err := f.Check(f.t.Context(), CheckOptions{Sample: sample})
	f.ok(err)
	return result
}

func (f fixture) isHealthy() {
	f.t.Helper()
	if result := f.check(1); len(result.Problems)+len(result.Damaged) > 0 {
		f.t.Fatalf("check: %+v", result)
	}
}

// objects returns the keys with a prefix, without the ends of directories, and their total size.
func (f fixture) objects(prefix string) (keys []string, size int64) {
	for info, err := range f.memory.List(f.t.Context(), prefix) {
		if f.ok(err); !strings.HasSuffix(info.Key, endName) {
			keys, size = append(keys, info.Key), size+info.Size
		}
	}
	return keys, size
}

func (f fixture) packBytes() int64 {
	_, size := f.objects(packsDir)
	return size
}

func (f fixture) alter(key string, change func([]byte) []byte) {
	data, err := f.memory.Get(f.t.Context(), key)
	f.ok(err)
	f.memory.Replace(key, change(data))
}

func flipFirst(data []byte) []byte {
	data[0] ^= 1
	return data
}
