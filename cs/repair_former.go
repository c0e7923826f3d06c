package cs

import (
	"context"

	"pstorage/cs/chunk"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/cs/wire"
)

// formerMember reads single blocks from a replica that is no longer a member of its chunk. Once it
// has been silent, it is not asked again.
type formerMember struct {
	others
	addr string
}

// block is a store.Other.
func (f *formerMember) block(layer, block uint32) store.Answer {
	ctx, cancel := context.WithTimeout(f.ctx, otherTimeout)
	defer cancel()
	_, a := f.readBlock(ctx, layer, block)
	return a
}

// orCurrent extends the members of a chunk by this one, if it has missed no write (R23former).
func (f *formerMember) orCurrent(members store.Other) store.Other {
	own := storeapi.HistoryOf(f.s.engine, f.id)
	return func(layer, block uint32) store.Answer {
		fromMembers := members(layer, block)
		if fromMembers.Found() || own.CleanAt() == 0 {
			return fromMembers
		}
		a, cleanAt := f.blockAndHistory(layer, block)
		if since := own.CleanAt(); a.Found() && since != 0 && since <= cleanAt {
			return a
		}
		return fromMembers
	}
}

// blockAndHistory reads a block, and then the replica's History.CleanAt. In that order, a replica
// that is replaced in between does not count.
func (f *formerMember) blockAndHistory(layer, block uint32) (_ store.Answer, cleanAt uint64) {
	ctx, cancel := context.WithTimeout(f.ctx, otherTimeout)
	defer cancel()
	conn, a := f.readBlock(ctx, layer, block)
	if f.silent {
		return a, 0
	}
	back := make(answer, 1)
	history := &wire.Call{Op: wire.OpHistory, Flags: wire.FlagPeer | wire.FlagFormer, Chunk: f.id, Done: back}
	conn.Send([]*wire.Call{history})
	select {
	case <-back:
		if history.Err == nil && history.Status == wire.OK {
			return a, history.Aux1
		}
		f.silent = history.Err != nil || history.Status != wire.BadRequest // which an older server answers
	case <-ctx.Done():
		f.silent = true
	}
	return a, 0
}

// readBlock reads a block from the replica in any state.
func (f *formerMember) readBlock(ctx context.Context, layer, block uint32) (*wire.Conn, store.Answer) {
	if !f.silent {
		if conn, release, err := f.s.peers.get(ctx, f.addr, 0); err == nil {
			f.releases = append(f.releases, release)
			c := f.read(ctx, conn, layer, &wire.Call{Flags: wire.FlagFormer, Offset: block * chunk.BlockSize})
			if c != nil && isFinal(c.Status) {
				return conn, answerOf(c)
			}
		}
	}
	f.silent = true
	return nil, store.Answer{Kind: store.Silent}
}
