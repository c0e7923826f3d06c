package cs

import (
	"context"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
	"pstorage/cs/wire"
)

func (p *puller) history() storeapi.History { return storeapi.HistoryOf(p.a.s.engine, p.id) }

// noteCleanSource lets the replica leave the activity log if its source is not there (R7clean). It
// follows the pull, so that the answer covers every write that was copied.
func (p *puller) noteCleanSource(ctx context.Context) error {
	c := p.send(wire.OpHistory, 0, 0)
	if err := p.awaitOnly(ctx); err != nil {
		return err
	}
	if c.Err == nil && c.Status == wire.OK && c.Aux0 == wire.Clean {
		p.history().CopiedClean(p.version)
	}
	return nil
}

// unchangedParts has a bit for each MiB of a range.
type unchangedParts uint64

func (u unchangedParts) has(block int) bool { return u&(1<<(block*chunk.BlockSize/wire.MaxData)) != 0 }

// unchanged returns the parts of a range that neither replica has changed since both were clean
// members (R23changed).
func (p *puller) unchanged(ctx context.Context, first uint32) (unchangedParts, error) {
	if p.base == 0 {
		return 0, nil
	}
	c := p.call(wire.OpHistory, first, 0)
	c.Epoch = p.base
	p.conn.Send([]*wire.Call{c})
	if err := p.awaitOnly(ctx); err != nil || c.Err != nil || c.Status != wire.OK {
		return 0, err
	}
	return unchangedParts(c.Aux1), nil
}
