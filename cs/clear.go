package cs

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/cs/wire"
	"pstorage/internal/fanout"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
	"pstorage/meta/scrubpb"
)

// otherTimeout bounds the wait for one block from another replica.
const otherTimeout = 2 * time.Second

// admissionPause is the pause before a server that is not admitted yet is asked again.
const admissionPause = 50 * time.Millisecond

var (
	errSilent    = errors.New("no response")
	errNoReplica = errors.New("no replica is available to query")
)

// startClear clears an unverified replica and makes it the source of its chunk (R6). It sends the
// Result when that is done.
func (a *attachment) startClear(cmd uint64, m *metapb.ClearUnverified) {
	id, version := chunkOf(m.Chunk), m.Chunk.GetVersion()
	var nothing atomic.Uint64
	err := a.s.pulls.start(a.ctx, id, version, func(ctx context.Context) {
		defer a.reportProgress(cmd, &nothing, &nothing)()
		if !m.Awaited { // the leader limits those
			free, err := a.s.pulls.urgent.take(ctx)
			if err != nil {
				a.fail(cmd, err)
				return
			}
			defer free()
		}
		r := &metapb.Result{Id: cmd, Errors: []string{""}}
		found := &scrubpb.Examined{}
		err := a.s.clear(ctx, m, found)
		if errors.Is(err, store.ErrUnproven) {
			a.s.log.Warn("crashed replica has a block without a valid copy", "error", err)
			r.Left, err = 1, nil
		}
		// no space to store blocks of other replicas: no other replica can be the source, so the leader
		// is to try this one again
		if m.Last && errors.Is(err, storeapi.ErrNoSpace) {
			err = sourceFailed{err}
		}
		if err != nil {
			a.fail(cmd, err)
			return
		}
		if len(found.Kept) > 0 {
			found.Kept = keptReader{a.s.engine, id, version}.describe(found.Kept)
		}
		r.Examined = found
		a.s.pulls.forget(id)
		a.s.merger.wanted()
		a.enqueue(&metapb.FromServer{Message: &metapb.FromServer_Result{Result: r}})
	})
	if err != nil {
		a.fail(cmd, err)
	}
}

// clearer is an engine that supports all options of a clearing, as store.Store does.
type clearer interface {
	Clear(id chunk.ID, how store.Clearing) error
}

// clear notes in found which blocks it has guessed, and how many it has left corrupt.
func (s *Server) clear(ctx context.Context, m *metapb.ClearUnverified, found *scrubpb.Examined) error {
	id, version := chunkOf(m.Chunk), m.Chunk.GetVersion()
	members := &others{s: s, ctx: ctx, id: id, version: s.versionOf(id, version), addrs: m.Others}
	defer members.release()
	e, ok := s.engine.(clearer)
	if !ok && m.Trial {
		return store.ErrUnproven
	}
	if !ok {
		return s.engine.ClearUnverified(id, version, m.Unflushed, m.Last, members.block)
	}
	how := store.Clearing{Version: version, Unflushed: m.Unflushed, Last: m.Last, LastResort: m.LastResort, ProvenOnly: m.ProvenOnly,
		Member: members.block, Flushed: m.Flushed, Trial: m.Trial}
	how.Guessed = func(layer, block, checksum uint32) {
		found.Kept = append(found.Kept, &scrubpb.KeptBlock{Layer: layer, Number: block, Checksum: checksum})
	}
	how.Corrupt = func(blocks int) { found.CorruptBlocks = uint64(blocks) }
	for _, addr := range m.Behind {
		o := &others{s: s, ctx: ctx, id: id, version: members.version, addrs: []string{addr}, flushed: m.Flushed}
		defer o.release()
		how.Behind = append(how.Behind, o.block)
	}
	return e.Clear(id, how)
}

// flushAllower is an engine whose flushes can pass unverified replicas, as store.Store is.
type flushAllower interface {
	AllowFlush(id chunk.ID, lossRecorded bool) error
}

// allowFlush reports the intact replicas for whose verification flushes still wait.
func (a *attachment) allowFlush(cmd uint64, m *metapb.AllowFlush) {
	all := slices.Concat(m.Lost, m.Intact)
	errs := make([]error, len(all))
	if e, ok := a.s.engine.(flushAllower); ok {
		_ = fanout.Run(len(all), sharing, func(i int) error {
			if errs[i] = a.ctx.Err(); errs[i] == nil {
				errs[i] = e.AllowFlush(chunkOf(all[i]), i < len(m.Lost))
			}
			return nil
		})
	}
	a.quietResult(cmd, errs[len(m.Lost):])
}

// versionOf returns the highest version at which another replica may have the blocks that this one
// needs: version, or the local replica's own if that is higher.
func (s *Server) versionOf(id chunk.ID, version uint64) uint64 {
	return max(version, storeapi.HistoryOf(s.engine, id).Version())
}

// others reads single blocks from the other replicas of a chunk.
type others struct {
	s        *Server
	ctx      context.Context
	id       chunk.ID
	version  uint64   // of the chunk; a replica may still have an older one
	addrs    []string // of the replicas that have not failed
	flushed  uint32   // if not 0, only the layers up to it are current in those replicas (R6flushed)
	silent   bool     // a replica did not answer
	releases []func()
}

func (o *others) release() {
	for _, r := range o.releases {
		r()
	}
}

// block is a store.Other. It prefers a copy to a marker, and any marker to Absent. The other
// replicas may be unverified as well.
func (o *others) block(layer, block uint32) (marker store.Answer) {
	var invalid []store.InvalidBlock
	for i := 0; i < len(o.addrs); {
		a, err := o.ask(o.addrs[i], layer, block)
		switch {
		case err != nil:
			o.silent = o.silent || errors.Is(err, errSilent)
			o.addrs = append(o.addrs[:i:i], o.addrs[i+1:]...)
			continue
		case a.Kind == store.Copy:
			return a
		case a.Kind == store.Marker && a.Code >= marker.Code:
			marker = a
		}
		invalid = append(invalid, a.Invalid...)
		i++
	}
	if o.silent && !marker.Found() { // it may have the only good copy (R6other)
		return store.Answer{Kind: store.Silent}
	}
	marker.Incomplete, marker.Invalid = o.silent, invalid
	return marker
}

// ask reads a block from one replica. After an error, that replica is not asked again.
func (o *others) ask(addr string, layer, block uint32) (none store.Answer, _ error) {
	ctx, cancel := context.WithTimeout(o.ctx, otherTimeout)
	defer cancel()
	conn, release, err := o.s.peers.get(ctx, addr, 0)
	if err != nil {
		return none, errSilent
	}
	o.releases = append(o.releases, release)
	for version := o.version; ; {
		c := o.read(ctx, conn, layer, &wire.Call{Flags: wire.FlagUnverified, Version: version, Offset: block * chunk.BlockSize})
		switch {
		case c == nil, c.Status == wire.SessionOver, c.Status == wire.Forbidden, c.Status == wire.Full: // it may have the block
			return none, errSilent
		case c.Status == wire.NotAdmitted: // the server has just restarted
			if retry.Sleep(ctx, admissionPause) != nil {
				return none, errSilent
			}
		case c.Status == wire.StaleVersion && c.Aux0 < version:
			version = c.Aux0
		case c.Status == wire.NoChunk || !isFinal(c.Status):
			return none, errNoReplica
		case layer <= o.flushed && c.Layer > o.flushed: // the layer was merged into an unflushed one
			return none, nil
		default: // even after an error, it may have other blocks
			return answerOf(c), nil
		}
	}
}

// isFinal reports whether the reply to a read has the block, or says that the replica lacks it.
func isFinal(s wire.Status) bool {
	return slices.Contains([]wire.Status{wire.OK, wire.Lost, wire.Corrupt, wire.IOError, wire.NoChunk}, s)
}

// answerOf converts the reply to a read of one block.
func answerOf(c *wire.Call) store.Answer {
	switch c.Status {
	case wire.OK:
		return store.AnswerOf(c.Codes[0], c.Dst)
	case wire.Lost:
		return store.AnswerOf(chunk.Lost, nil)
	case wire.Corrupt:
		if len(c.Codes) == 1 { // the data has arrived, and has failed its checksum here
			return store.Answer{Invalid: []store.InvalidBlock{{Data: c.Dst, Checksum: c.Codes[0]}}}
		}
	}
	return store.Answer{}
}

// read reads one block of a layer from a replica; nil: no answer. This server and the other one may
// have merged different numbers of layers, so the request covers the layer into which this one was
// merged, and all layers merged into it.
func (o *others) read(ctx context.Context, conn *wire.Conn, layer uint32, c *wire.Call) *wire.Call {
	back := make(answer, 1)
	gone := o.s.engine.Gone(o.id.File)
	c.Layer = gone.Next(layer)
	lowest := c.Layer - gone.Below(c.Layer)
	c.Op, c.Flags, c.Chunk, c.Done = wire.OpReadLayer, c.Flags|wire.FlagPeer, o.id, back
	c.Length, c.Dst = chunk.BlockSize, make([]byte, chunk.BlockSize)
	for {
		c.Epoch = uint64(c.Layer - lowest)
		conn.Send([]*wire.Call{c})
		select {
		case <-back:
		case <-ctx.Done():
			return nil
		}
		into := uint32(c.Aux0)
		switch {
		case c.Err != nil:
			return nil
		case c.Status != wire.NoLayer || into <= c.Layer:
			return c
		}
		c.Layer = into // the other server has merged more layers than this one knows of
	}
}

// answer receives one completed call.
type answer chan *wire.Call

// CompleteCalls implements wire.Completer.
func (a answer) CompleteCalls(batch []*wire.Call) { a <- batch[0] }
