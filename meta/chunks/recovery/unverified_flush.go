package recovery

import (
	"context"
	"slices"

	"pstorage/meta/metapb"
)

// allowFlushes notifies all members of these chunks that flushes need not wait for the verification
// (R9early). The losses are committed. It must choose the sessions before any source is cleared,
// because a process that starts after that may have lost newer writes.
func (e *Engine) allowFlushes(ctx context.Context, sources []newSource) {
	for part := range slices.Chunk(sources, maxEntry) {
		for server, order := range flushOrders(part) {
			if s := e.sessions.Get(server); s != nil {
				command := &metapb.Command{Command: &metapb.Command_AllowFlush{AllowFlush: order}}
				e.work.Go(func() { _, _ = s.Do(ctx, command, clearStall) }) // if it fails, flushes wait
			}
		}
	}
}

func flushOrders(sources []newSource) map[uint32]*metapb.AllowFlush {
	orders := map[uint32]*metapb.AllowFlush{}
	for _, a := range sources {
		at := &metapb.ChunkAt{File: a.key.File, Index: a.key.Index}
		for _, server := range append([]uint32{a.source}, a.others...) {
			if orders[server] == nil {
				orders[server] = &metapb.AllowFlush{}
			}
			if order := orders[server]; a.lost {
				order.Lost = append(order.Lost, at)
			} else {
				order.Intact = append(order.Intact, at)
			}
		}
	}
	return orders
}
