package repo

import (
	"context"
	"errors"
	"fmt"
	"sync"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sync/singleflight"

	"pstorage/blockstore/block"
)

// cachedBlocks is the number of blocks that a device keeps in memory.
const cachedBlocks = 128

// errEnough ends a walk early.
var errEnough = errors.New("enough extents")

// device reads a backup on demand.
type device struct {
	reader  *reader
	backup  *Backup
	cache   *lru.Cache[string, storedBlock]
	loading singleflight.Group
	slots   chan struct{} // limits the requests that are served at a time
	ctx     context.Context
	cancel  context.CancelFunc

	mu     sync.Mutex // orders Submit and Close
	active sync.WaitGroup
}

// Device returns a read-only device with the contents of a backup.
func (r *Repository) Device(b *Backup) block.Device {
	d := &device{reader: r.newReader(), backup: b, cache: must(lru.New[string, storedBlock](cachedBlocks)),
		slots: make(chan struct{}, parallelRequests)}
	d.ctx, d.cancel = context.WithCancel(context.Background())
	return d
}

// Size implements block.Device.
func (d *device) Size() int64 { return d.backup.Size }

// Submit implements block.Device.
func (d *device) Submit(batch []*block.Request) {
	var done []*block.Request
	d.mu.Lock()
	for _, r := range batch {
		if r.Err = d.admit(r); r.Err != nil || r.Op == block.Flush || r.Length == 0 {
			done = append(done, r)
			continue
		}
		d.active.Go(func() {
			r.Err = d.read(r.Data, r.Offset)
			r.Done.Complete([]*block.Request{r})
		})
	}
	d.mu.Unlock()
	block.CompleteAll(done)
}

func (d *device) admit(r *block.Request) error {
	switch {
	case d.ctx.Err() != nil:
		return block.ErrClosed
	case r.Op != block.Read && r.Op != block.Flush:
		return block.ErrReadOnly
	}
	return block.Check(r, d.Size())
}

func (d *device) read(p []byte, offset int64) error {
	d.slots <- struct{}{}
	defer func() { <-d.slots }()
	clear(p)
	end := offset + int64(len(p))
	err := d.reader.walkBackup(d.ctx, d.backup, offset/BlockSize, blocksIn(end), func(number int64, at content) error {
		stored, err := d.block(at)
		if err == nil {
			begin := max(offset, number*BlockSize)
			copy(p[begin-offset:], stored.data[begin%BlockSize:])
			d.reader.salvage.losePages(d.backup, number, stored.lost)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("%w: %w", block.ErrIO, d.reader.readFailed(d.ctx, d.backup, err))
	}
	return nil
}

// block returns a block from the cache. Concurrent readers share one request to the store.
func (d *device) block(at content) (storedBlock, error) {
	key := at.key()
	stored, err, _ := d.loading.Do(key, func() (any, error) {
		if stored, cached := d.cache.Get(key); cached {
			return stored, nil
		}
		run := []storedBlock{{content: at}}
		err := d.reader.readBlocks(d.ctx, run)
		if err == nil {
			d.cache.Add(key, run[0])
		}
		return run[0], err
	})
	return stored.(storedBlock), err
}

// Extents implements block.Device.
func (d *device) Extents(ctx context.Context, offset, length int64, limit int) ([]block.Extent, error) {
	length = min(length, d.Size()-offset)
	if offset < 0 || length <= 0 || limit < 1 {
		return nil, fmt.Errorf("cannot get the extents of %d bytes at offset %d: %w", length, offset, block.ErrRange)
	}
	var extents []block.Extent
	end := offset + length
	extend := func(to int64, data bool) error {
		switch last := len(extents) - 1; {
		case to <= offset:
			return nil
		case last >= 0 && extents[last].Allocated == data:
			extents[last].Length += to - offset
		case len(extents) == limit:
			return errEnough
		default:
			extents = append(extents, block.Extent{Offset: offset, Length: to - offset, Allocated: data, Zero: !data})
		}
		offset = to
		return nil
	}
	err := d.reader.walkBackup(ctx, d.backup, offset/BlockSize, blocksIn(end), func(number int64, _ content) error {
		if err := extend(number*BlockSize, false); err != nil {
			return err
		}
		return extend(min((number+1)*BlockSize, end), true)
	})
	if err == nil {
		err = extend(end, false)
	}
	if err != nil && !errors.Is(err, errEnough) {
		return nil, fmt.Errorf("%w: %w", block.ErrIO, d.reader.readFailed(ctx, d.backup, err))
	}
	return extents, nil
}

// Close implements block.Device.
func (d *device) Close() error {
	d.mu.Lock()
	d.cancel()
	d.mu.Unlock()
	d.active.Wait()
	return nil
}
