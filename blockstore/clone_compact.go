package blockstore

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"pstorage/blockstore/block"
	"pstorage/cs/chunk"
	"pstorage/meta/metapb"
	"pstorage/meta/snapshots/liveness"
)

// Compactor returns what the leader and its workers need to fill copies and to find dead blocks.
// cfg is as for TakeOver.
func Compactor(cfg Config) liveness.Compactor { return compactor{cfg} }

type compactor struct{ cfg Config }

// Fill implements liveness.Compactor.
func (p compactor) Fill(ctx context.Context, meta metapb.MetaClient, as *metapb.Client, file *metapb.FileInfo, base []byte,
	dead *liveness.Map, progress *atomic.Int64) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	work := &copier{dead: dead, progress: progress, watchdog: time.AfterFunc(copyStall, func() { cancel(errCopyStalled) })}
	defer work.watchdog.Stop()
	err := asLeader(ctx, p.cfg, meta, as, func(c *Client) error { return c.fillCopy(ctx, file, base, work) })
	if err != nil && errors.Is(context.Cause(ctx), errCopyStalled) {
		return errCopyStalled
	}
	return err
}

// Measure implements liveness.Compactor.
func (p compactor) Measure(ctx context.Context, meta metapb.MetaClient, as *metapb.Client, q liveness.Query) (*liveness.Map, error) {
	m := &measurement{Query: q, open: map[liveness.Level]*Snapshot{}, result: &liveness.Map{Above: q.Above}}
	p.cfg.Logger = nil // it runs periodically
	if err := asLeader(ctx, p.cfg, meta, as, func(c *Client) error { return m.run(ctx, c) }); err != nil {
		return nil, err
	}
	return m.result, nil
}

// measurement finds the dead blocks of a level.
type measurement struct {
	liveness.Query
	open   map[liveness.Level]*Snapshot
	result *liveness.Map
}

func (m *measurement) run(ctx context.Context, c *Client) (err error) {
	for _, l := range append(slices.Concat(m.Readers...), m.Level) {
		if m.open[l] != nil {
			continue
		}
		if m.open[l], err = c.openTables(ctx, l.File, l.Layer, m.Size); err != nil {
			return err
		}
	}
	for at, n := range m.open[m.Level].parts() {
		if err := m.addPart(ctx, at, n); err != nil {
			return err
		}
	}
	return nil
}

func (m *measurement) addPart(ctx context.Context, at, n int64) error {
	limited, cancel := context.WithTimeout(ctx, snapshotWait)
	defer cancel()
	codes := make([]uint32, wholeBlocks(n)/block.Size)
	if err := m.open[m.Level].layersAbove(m.Above).mark(limited, at, n, codes); err != nil {
		return err
	}
	dead := make([]bool, len(codes))
	for i, code := range codes {
		dead[i] = code != chunk.Absent
	}
	confirmed := map[liveness.Level][]bool{} // readers share levels
	for _, between := range m.Readers {
		if !slices.Contains(dead, true) {
			break
		}
		if err := m.revive(ctx, dead, between, at, confirmed); err != nil {
			return err
		}
	}
	m.result.Add(at, usageOf(codes, dead), dead)
	return nil
}

// revive clears dead for the blocks that none of a reader's levels hides.
func (m *measurement) revive(ctx context.Context, dead []bool, between []liveness.Level, at int64, confirmed map[liveness.Level][]bool) (err error) {
	hidden := make([]bool, len(dead))
	for _, l := range between {
		if confirmed[l] == nil {
			if confirmed[l], err = m.open[l].confirmBlocks(ctx, at, dead, m.Exact); err != nil {
				return err
			}
		}
		for i, is := range confirmed[l] {
			hidden[i] = hidden[i] || is
		}
	}
	for i := range dead {
		dead[i] = dead[i] && hidden[i]
	}
	return nil
}

// usageOf also counts the codes of blocks without data, since those keep their chunk allocated.
func usageOf(codes []uint32, dead []bool) (u liveness.Usage) {
	for i, code := range codes {
		size := uint64(chunk.CodeSize)
		if chunk.HasData(code) {
			size = block.Size
		}
		if dead[i] {
			u.Dead += size
		} else if code != chunk.Absent {
			u.Live, u.Damaged = u.Live+size, u.Damaged || code == chunk.Lost
		}
	}
	return u
}
