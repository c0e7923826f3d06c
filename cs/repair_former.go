package cs

import (
	"context"

	"pstorage/cs/chunk"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/cs/wire"
)

// orCurrent extends the members of a chunk by those former members that have missed no write
// (R23former).
func (o *others) orCurrent(members store.Other) store.Other {
	own := storeapi.HistoryOf(o.s.engine, o.id)
	return func(layer, block uint32) []byte {
		fromMembers := members(layer, block)
		for i := 0; len(fromMembers) == 0 && own.CleanAt() != 0 && i < len(o.addrs); {
			good, cleanAt, answered := o.askClean(o.addrs[i], layer, block)
			switch since := own.CleanAt(); {
			case !answered:
				o.giveUpOn(i)
			case good != nil && since != 0 && since <= cleanAt:
				return good
			default:
				i++
			}
		}
		return fromMembers
	}
}

// askClean reads a block from a former member, as a store.Other returns it, and then the replica's
// History.CleanAt. In that order, a replica that is replaced in between does not count.
func (o *others) askClean(addr string, layer, block uint32) (good []byte, cleanAt uint64, answered bool) {
	ctx, cancel := context.WithTimeout(o.ctx, otherTimeout)
	defer cancel()
	conn, c := o.readFormer(ctx, addr, layer, block)
	if c == nil {
		return nil, 0, false
	}
	back := make(answer, 1)
	history := &wire.Call{Op: wire.OpHistory, Flags: wire.FlagPeer | wire.FlagFormer, Chunk: o.id, Done: back}
	conn.Send([]*wire.Call{history})
	select {
	case <-back:
	case <-ctx.Done():
		return nil, 0, false
	}
	if history.Err != nil || history.Status != wire.OK {
		return nil, 0, history.Err == nil && history.Status == wire.BadRequest // an older server
	}
	return blockOf(c), history.Aux1, isFinal(c.Status)
}

// former collects the blocks with this code from replicas that are not members any more. answered
// reports whether all that were asked have replied.
func (o *others) former(layer, block, code uint32) (candidates [][]byte, answered bool) {
	for i := 0; i < len(o.addrs); {
		data, ok := o.askFormer(o.addrs[i], layer, block, code)
		switch {
		case data != nil:
			candidates = append(candidates, data)
			i++
		case ok:
			i++
		default:
			o.giveUpOn(i)
		}
	}
	return candidates, !o.silent
}

// giveUpOn stops asking a former member that has not answered.
func (o *others) giveUpOn(i int) {
	o.silent = true
	o.addrs = append(o.addrs[:i:i], o.addrs[i+1:]...)
}

// askFormer asks one former replica. A block that its disk cannot read, or has damaged, counts as
// one that it does not have.
func (o *others) askFormer(addr string, layer, block, code uint32) (data []byte, ok bool) {
	ctx, cancel := context.WithTimeout(o.ctx, otherTimeout)
	defer cancel()
	switch _, c := o.readFormer(ctx, addr, layer, block); {
	case c == nil:
		return nil, false
	case c.Status == wire.OK && chunk.HasData(c.Codes[0]) && (code == store.AnyData || chunk.Verify(c.Chunk, block, code, c.Dst)):
		return c.Dst, true
	default:
		return nil, isFinal(c.Status)
	}
}

// readFormer reads a block from a replica in any state. The call is nil if there is no answer.
func (o *others) readFormer(ctx context.Context, addr string, layer, block uint32) (*wire.Conn, *wire.Call) {
	conn, release, err := o.s.peers.get(ctx, addr, 0)
	if err != nil {
		return nil, nil
	}
	o.releases = append(o.releases, release)
	return conn, o.read(ctx, conn, layer, &wire.Call{Flags: wire.FlagFormer, Offset: block * chunk.BlockSize})
}
