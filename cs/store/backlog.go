package store

import (
	"sync"
	"sync/atomic"

	"pstorage/cs/chunk"
)

// fileSeeks is the cost of syncing a file besides its pages: its inode, and the disk's cache.
const fileSeeks = 2

// load is an amount of work for the disk.
type load struct{ seeks, bytes int64 }

func (a load) plus(b load) load  { return load{a.seeks + b.seeks, a.bytes + b.bytes} }
func (a load) minus(b load) load { return load{a.seeks - b.seeks, a.bytes - b.bytes} }

// share returns a as a fraction of a limit, in the dimension in which that is larger.
func (a load) share(limit load) float64 {
	return max(float64(a.seeks)/float64(limit.seeks), float64(a.bytes)/float64(limit.bytes))
}

// sharedLoad is a load that many goroutines use. Its parts change one after the other.
type sharedLoad struct{ seeks, bytes atomic.Int64 }

func (a *sharedLoad) get() load { return load{a.seeks.Load(), a.bytes.Load()} }

func (a *sharedLoad) add(b load) {
	a.seeks.Add(b.seeks)
	a.bytes.Add(b.bytes)
}

// backlog estimates the work of a layer's next sync. It counts a block once, however often it is
// written, and a seek for each run of blocks and each page of the table.
type backlog struct {
	mu     sync.Mutex
	blocks bitmap
	pages  uint64 // of the table, one bit each
	work   work
}

// work is the backlog of one layer.
type work struct {
	load
	flushed bool // a flush of the volume has to sync the layer
}

// add adds a change of n blocks of a chunk, and returns by how much the backlog has grown. cached
// says that the change has data in the page cache. The caller holds mu.
func (b *backlog) add(first, n, blocks uint32, cached bool) (more load) {
	if b.work.load == (load{}) {
		more.seeks = fileSeeks
	}
	for page := first / tablePage; page*tablePage < first+n; page++ {
		if b.pages&(1<<page) == 0 {
			b.pages |= 1 << page
			more.seeks++
		}
	}
	if cached && b.blocks == nil {
		b.blocks = make(bitmap, (blocks+63)/64)
	}
	for block := first; cached && block < first+n; block++ {
		if b.blocks.has(block) {
			continue
		}
		b.blocks.add(block)
		more.bytes += chunk.BlockSize
		if block == 0 || !b.blocks.has(block-1) {
			more.seeks++
		}
	}
	b.work.load = b.work.plus(more)
	return more
}

func (b *backlog) flushed() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.work.flushed
}

// take empties the backlog, because a sync begins, and returns what it had.
func (b *backlog) take() work {
	b.mu.Lock()
	defer b.mu.Unlock()
	w := b.work
	b.blocks, b.pages, b.work = nil, 0, work{}
	return w
}
