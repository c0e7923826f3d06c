package blockstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"pstorage/blockstore/block"
	"pstorage/cs/chunk"
	"pstorage/cs/wire"
	"pstorage/meta/metapb"
	"pstorage/meta/rules"
	"pstorage/meta/snapshots/liveness"
)

const (
	// copyWait is how long a request of a copy waits for replicas. The leader then tries again later.
	copyWait = time.Minute
	// copyStall ends an attempt without progress. A host that reaches the leader but no chunk server
	// would otherwise keep the lease, and no other host could continue.
	copyStall = 2 * copyWait
)

var errCopyStalled = fmt.Errorf("no data was copied for %.0f min; check the chunk servers and this host's network", copyStall.Minutes())

// FillCopy returns the function with which the metadata servers fill the copy of a snapshot. The
// file is a clone of that snapshot. The function writes into it every block that base, a lower
// snapshot of the chain, does not supply, and returns nil when they are on stable storage. cfg is
// as for TakeOver.
func FillCopy(cfg Config) func(ctx context.Context, meta metapb.MetaClient, as *metapb.Client,
	file *metapb.FileInfo, base []byte, progress *atomic.Int64) error {
	return func(ctx context.Context, meta metapb.MetaClient, as *metapb.Client, file *metapb.FileInfo, base []byte, progress *atomic.Int64) error {
		return Compactor(cfg).Fill(ctx, meta, as, file, base, nil, progress)
	}
}

func (c *Client) fillCopy(ctx context.Context, file *metapb.FileInfo, base []byte, work *copier) error {
	v, err := c.Open(ctx, file.Path, OpenOptions{File: file.Id, WaitLimit: copyWait})
	if err != nil {
		return err
	}
	c.renewSoon() // the reply has the rate limit
	interrupt := func() { v.loseLease("the merging of levels was interrupted; users of the volume are not affected") }
	defer context.AfterFunc(ctx, interrupt)() // Close must not wait for anything
	return errors.Join(work.fill(v, base), v.Close())
}

// copier flattens a clone down to one level of its chain, the base.
type copier struct {
	*flattener
	levels   []*Snapshot // above the base
	base     *Snapshot   // nil: none
	above    uint32      // the base's layer, if it is in the file of the original
	dead     *liveness.Map
	progress *atomic.Int64
	watchdog *time.Timer // fires after copyStall
}

func (c *copier) fill(v *Volume, base []byte) error {
	u := v.parent.Load()
	if u == nil {
		return errFlattened
	}
	c.flattener, c.levels = &flattener{v: v, wanted: true}, u.snapshot().levels()
	if c.dead != nil && c.dead.Above > 0 { // the original has every chunk that the base has
		c.levels, c.base, c.above = c.levels[:1], c.levels[0], c.dead.Above
	} else if len(base) > 0 {
		at := slices.IndexFunc(c.levels, func(s *Snapshot) bool { return bytes.Equal(s.id, base) })
		if at < 0 {
			return fmt.Errorf("snapshot %x is no longer in the chain", base)
		}
		c.levels, c.base = c.levels[:at], c.levels[at]
	}
	return c.copyAll(c.levels, c.copyPart)
}

// copyPart writes the live blocks of a part of a chunk that any of the levels has.
func (c *copier) copyPart(u *parent, at, n int64, pace *time.Time) error {
	defer c.progress.Store(at + n)
	defer c.watchdog.Reset(copyStall)
	codes, err := c.wantedCodes(u, at, n)
	for i := range codes {
		if c.dead.IsDead(at, i) {
			codes[i] = chunk.Absent
		}
	}
	for i := 0; i < len(codes) && err == nil; {
		from, run := at+int64(i)*block.Size, 1
		for i+run < len(codes) && codes[i+run] == codes[i] && (from+int64(run)*block.Size)%wire.MaxData != 0 {
			run++
		}
		switch length := int64(run) * block.Size; codes[i] {
		case chunk.Absent:
		case chunk.Zeros:
			err = c.hideBase(from, length)
		default:
			length, err = c.copyUnit(from, length)
			c.watchdog.Stop() // the rate limit may be very low
			c.pace(pace, length)
		}
		c.watchdog.Reset(copyStall)
		i += run
	}
	return err
}

// wantedCodes returns a code for each block of a range: Absent if no level has the block, and else
// whether the original reads as zeros or has data there.
func (c *copier) wantedCodes(u *parent, at, n int64) ([]uint32, error) {
	ctx, cancel := context.WithTimeout(c.v.filler.ctx, snapshotWait)
	defer cancel()
	d := &snapshotDiff{newer: u.snapshot(), resolve: true}
	for _, s := range c.levels {
		d.ranges = append(d.ranges, s.layersAbove(c.above))
	}
	return d.codes(ctx, at, n)
}

// hideBase records that blocks are zeros where the base might show through (CopyZeros).
func (c *copier) hideBase(at, n int64) error {
	v := c.v
	if c.base == nil || !c.base.mayHave(at, n) || v.opt.leftOut.Has(rules.CopyZeros) {
		return nil
	}
	return c.locked(at, n, func() error { return v.runPart(&block.Request{Flags: internal}, block.WriteZeroes, at, n, nil) })
}
