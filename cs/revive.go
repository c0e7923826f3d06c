package cs

import (
	"errors"
	"sync/atomic"

	"pstorage/cs/chunk"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/meta/metapb"
	"pstorage/meta/scrubpb"
)

// reviver is an engine that can continue from stale replicas, as store.Store can.
type reviver interface {
	Reviver(store.Revival) store.Reviver
}

// startRevive carries out a step on the replica of a chunk that has no better one left.
func (a *attachment) startRevive(cmd uint64, m *scrubpb.Revive) {
	a.scrubs.wg.Go(func() {
		var moved atomic.Uint64
		defer a.reportProgress(cmd, new(atomic.Uint64), &moved)()
		out, err := a.revive(m, &moved)
		if out.Unusable = errors.Is(err, store.ErrUnusable); err != nil && !out.Unusable {
			a.fail(cmd, err)
			return
		}
		a.enqueue(&metapb.FromServer{Message: &metapb.FromServer_Result{Result: &metapb.Result{Id: cmd, Revived: out}}})
	})
}

func (a *attachment) revive(m *scrubpb.Revive, moved *atomic.Uint64) (out *scrubpb.Revived, err error) {
	out = &scrubpb.Revived{}
	e, ok := a.s.engine.(reviver)
	if !ok {
		return out, storeapi.ErrInvalid
	}
	o := e.Reviver(store.Revival{ID: chunk.ID{File: m.Chunk.GetFile(), Index: m.Chunk.GetIndex()}, Blocks: m.Blocks, Layers: m.Layers,
		Epoch: m.Epoch, Departed: m.Departed, Complete: m.Complete})
	switch m.Step {
	case scrubpb.Revive_SALVAGE:
		out.Kept, out.Masked, err = o.Salvage()
		a.s.merger.wanted()
	case scrubpb.Revive_INSPECT:
		out.Kept = o.Inspect()
	case scrubpb.Revive_CONTINUE:
		out.Kept = o.Inspect()
		err = o.Continue()
	case scrubpb.Revive_RESTORE:
		err = o.Restore(storeapi.Access{Version: m.Version, Peer: true, Own: true, Clone: m.Clone}, func(bytes int) error {
			moved.Add(uint64(bytes))
			return a.ctx.Err()
		})
	case scrubpb.Revive_DISCARD:
		err = o.Discard()
	default:
		err = storeapi.ErrInvalid
	}
	return out, err
}
