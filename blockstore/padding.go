package blockstore

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
)

// padTimeout is how soon a write that waits for the padding notices that the volume is closed.
const padTimeout = 5 * time.Second

// padding is the part of a device's last sector that lies beyond the end of its file. It reads as
// zeros, and becomes a part of the file before the user first changes that sector (R15reserve).
type padding struct {
	end atomic.Int64 // of that sector; 0: the file has all of it
	mu  sync.Mutex
}

// isChangedBy reports whether a request needs the file to be padded first.
func (p *padding) isChangedBy(r *block.Request) bool {
	end := p.end.Load()
	return end != 0 && changesData(r) && r.Flags&internal == 0 && r.Length > 0 && r.Offset+r.Length >= end
}

// serve pads the file, and then serves a request within a locked range.
func (p *padding) serve(v *Volume, r *block.Request) error {
	if err := p.add(v); err != nil {
		return err
	}
	if r.Op == block.CompareAndWrite {
		return v.compareLocked(r)
	}
	return v.changeLocked(r)
}

// add waits for the metadata servers as a write waits for its replicas.
func (p *padding) add(v *Volume) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.end.Load() != 0 {
		ctx, cancel := context.WithTimeout(v.ctx, padTimeout)
		err := p.commit(ctx, v)
		timedOut := ctx.Err() != nil
		cancel()
		switch {
		case err == nil:
			p.end.Store(0)
		case v.lease.lost.Load():
			return v.named(block.ErrLostLease)
		case v.shut.Load():
			return v.named(block.ErrClosed)
		case !timedOut:
			return fmt.Errorf("cannot extend the file to whole sectors: %w", err)
		}
	}
	return nil
}

func (p *padding) commit(ctx context.Context, v *Volume) error {
	f, err := v.c.meta.Lookup(ctx, &metapb.LookupRequest{Id: v.file})
	if end := p.end.Load(); err == nil && int64(f.Size) < end { // it may have been resized
		return v.SetLength(ctx, end, end, time.Time{})
	}
	return err
}
