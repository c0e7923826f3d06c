package blockstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"pstorage/blockstore/block"
	"pstorage/cs/chunk"
	"pstorage/cs/wire"
	"pstorage/internal/retry"
)

// read serves a request.
func (s *Snapshot) read(r *block.Request) error {
	return s.persist(s.ctx, r, func(ctx context.Context) error {
		if err := s.readAt(ctx, r.Data, r.Offset); err != nil {
			return err
		}
		return s.checkExists(ctx)
	})
}

// readAt reads data at an offset, one window at a time, until ctx ends.
func (s *Snapshot) readAt(ctx context.Context, data []byte, offset int64) error {
	for len(data) > 0 {
		n, in := min(int64(len(data)), wire.MaxData-offset%wire.MaxData), offset%block.Size
		w, aligned := window{offset - in, data[:n]}, in == 0 && n%block.Size == 0
		if !aligned {
			w.data = make([]byte, wholeBlocks(in+n))
		}
		if err := s.readWindow(ctx, w, w.blocks()); err != nil {
			return err
		}
		if !aligned {
			copy(data[:n], w.data[in:])
		}
		data, offset = data[n:], offset+n
	}
	return nil
}

// readWindow reads some blocks of a window, each from the level of the chain that has it. All calls
// are in flight at once. Each reads at least one wanted block, which bounds their number.
func (s *Snapshot) readWindow(ctx context.Context, w window, want wire.BlockSet) error {
	defer w.clearFrom(s.length, want) // the last block may have been read with what lies beyond the end
	want = want.And(w.before(s.length))
	has, err := s.ownBlocks(ctx, w.at)
	if err != nil {
		return s.named(err)
	}
	var reads []func() error
	for p := range w.pieces(want.And(has), has, maxHidden) {
		reads = append(reads, func() error { return s.readPiece(ctx, p, has) })
	}
	if below := want.Without(has); !below.Empty() {
		reads = append(reads, func() error { return s.parent.readWindow(ctx, w, below) })
	}
	if err := together(reads); err != nil {
		return s.named(err)
	}
	return nil
}

// together runs functions concurrently, and returns the error of the first in the list that fails.
func together(list []func() error) error {
	switch len(list) {
	case 0:
		return nil
	case 1:
		return list[0]()
	}
	var wg sync.WaitGroup
	errs := make([]error, len(list))
	for i := 1; i < len(list); i++ {
		wg.Go(func() { errs[i] = list[i]() })
	}
	errs[0] = list[0]()
	wg.Wait()
	return cmp.Or(errs...)
}

// readPiece reads from the snapshot's own file, which has some blocks. If no replica can read the
// piece, the cause may be a block that is not wanted, so it tries again without those.
func (s *Snapshot) readPiece(ctx context.Context, p piece, has wire.BlockSet) error {
	err := s.readOwn(ctx, p)
	if errors.Is(err, errScattered) {
		return s.readScattered(ctx, p, has)
	}
	if !errors.Is(err, block.ErrIO) || p.skip.And(has).Empty() {
		return err
	}
	for exact := range p.pieces(p.wanted(), has, 0) {
		if err := s.readPiece(ctx, exact, has); err != nil {
			return err
		}
	}
	return nil
}

// readOwn reads a piece with one call. Its chunk exists. Blocks that only a damaged table has
// listed prove to be absent, and are read from the parent.
func (s *Snapshot) readOwn(ctx context.Context, p piece) error {
	w := wire.Call{Op: wire.OpRead, Offset: s.blockInChunk(p.at) * block.Size, Length: uint32(len(p.data)), Dst: p.data, Skip: p.skip}
	if _, err := s.ask(ctx, uint32(p.at>>s.shift), &w); err != nil || s.parent == nil {
		return err
	}
	return s.parent.readWindow(ctx, p.window, absentIn(&w).Without(p.skip))
}

// ask sends a call to one replica after another until one serves it. It updates the map if that may
// help. If every replica in sync has refused, the call fails at once; replicas that cannot be
// reached are waited for. there: the chunk exists.
func (s *Snapshot) ask(ctx context.Context, index uint32, w *wire.Call) (there bool, err error) {
	return s.retryChunk(ctx, index, func(ch *snapshotChunk) (bool, error) { return s.tryReplicas(ctx, ch, index, w) })
}

// retryChunk is ask for any function with the results of tryReplicas.
func (s *Snapshot) retryChunk(ctx context.Context, index uint32, try func(*snapshotChunk) (done bool, err error)) (there bool, err error) {
	for {
		ch := s.chunk(index)
		if ch == nil {
			return false, nil
		}
		done, err := try(ch)
		if done {
			return true, err
		}
		asked := s.refresh(ctx, index, ch)
		now := s.chunk(index)
		same := now != nil && now.version == ch.version
		switch {
		case errors.Is(asked, ErrSnapshotDeleted):
			return true, asked
		case s.closed.Load():
			return true, block.ErrClosed
		case err != nil && asked == nil && same:
			return true, err
		case ctx.Err() != nil:
			return true, block.ErrUnavailable
		case same:
			_ = retry.Sleep(ctx, snapshotRetry)
		}
	}
}

// tryReplicas asks every replica in sync that can be reached, in the order that steer chooses.
// done: one has served the call, or has given a final error. Otherwise err is not nil if none of
// the replicas in sync can serve it.
func (s *Snapshot) tryReplicas(ctx context.Context, ch *snapshotChunk, index uint32, w *wire.Call) (done bool, err error) {
	left := make([]*volumeServer, 0, len(ch.insync))
	others := false // some replica may serve it later
	refusals := 0
	for _, vs := range ch.insync {
		if l := vs.link; l.is(linkUp) {
			left = append(left, vs)
		} else {
			l.retry()
			others = true
		}
	}
	for len(left) > 0 && ctx.Err() == nil {
		r := steer(left, chunk.ID{File: s.file, Index: index}, int64(w.Length), s.c.now())
		vs := r.to
		left = slices.DeleteFunc(left, func(other *volumeServer) bool { return other == vs })
		if !s.isCurrent(vs, ch, index) {
			others = true
			continue
		}
		s.call(vs.link, ch, index, w)
		if p := newProbe(r.probe, w, s.c.now()); p != nil {
			r.probe.link.send([]*wire.Call{&p.Call})
		}
		if w.Err == nil && w.Status == wire.Corrupt && w.Op == wire.OpRead {
			// Dropping a replica takes a lease. A digest makes the server check and report it.
			s.call(vs.link, ch, index, &wire.Call{Op: wire.OpDigest, Offset: uint32(w.Aux0) * block.Size, Length: block.Size})
		}
		switch {
		case w.Err != nil:
			others = true
		case w.Status == wire.OK:
			return true, nil
		case w.Status == wire.NoLayer && w.Op == wire.OpTableLayer:
			return true, errMerged
		case w.Status == wire.NoLayer:
			s.deleted.Store(true)
			return true, ErrSnapshotDeleted
		case w.Status == wire.Lost:
			return true, fmt.Errorf("chunk %d, block %d: %w", index, w.Aux0, block.ErrLostData)
		case w.Status == wire.Corrupt, w.Status == wire.IOError, w.Status == wire.BadRequest:
			err = fmt.Errorf("chunk %d: %w", index, statusFailure(w.Status).outcome())
			refusals++
		case w.Status == wire.NoChunk: // final, unless the map has changed
			err = fmt.Errorf("chunk %d: %w", index, errVanished)
		default: // not admitted, unverified, or at another version
			others = true
		}
	}
	if w.Op == wire.OpRead && len(left) == 0 && mayBeScattered(refusals, w.Length) {
		return true, errScattered
	}
	if others || len(left) > 0 {
		err = nil
	}
	return false, err
}

// isCurrent reports whether a server has confirmed since the snapshot was opened that its state is
// current. The connection may be older than a reset of the server's machine to an earlier state
// (R6revert). Sessions that begin later are checked by the server itself.
func (s *Snapshot) isCurrent(vs *volumeServer, ch *snapshotChunk, index uint32) bool {
	if vs.current.Load() {
		return true
	}
	ping := wire.Call{Op: wire.OpPing}
	s.call(vs.link, ch, index, &ping)
	if ping.Err != nil || ping.Status != wire.OK {
		return false
	}
	vs.current.Store(true)
	return true
}

// snapshotCall waits for the answer to one call.
type snapshotCall chan struct{}

// CompleteCalls implements wire.Completer.
func (f snapshotCall) CompleteCalls([]*wire.Call) { close(f) }

// call sends a call and waits for the answer. The link's deadline bounds the wait.
func (s *Snapshot) call(l *link, ch *snapshotChunk, index uint32, w *wire.Call) {
	answered := make(snapshotCall)
	w.Flags, w.Chunk, w.Layer, w.Version = wire.FlagFrozen, chunk.ID{File: s.file, Index: index}, cmp.Or(w.Layer, s.layer), ch.version
	w.Done, w.Err, w.Status = answered, nil, wire.OK
	var t timing
	if w.Op == wire.OpRead {
		t = l.reads.begin(s.c.now(), int64(w.Length))
	}
	l.bytes.Add(int64(w.Length))
	l.send([]*wire.Call{w})
	<-answered
	l.bytes.Add(-int64(w.Length))
	t.end(s.c.now(), w.Err == nil && w.Status == wire.OK)
}

// Extents implements block.Device. It reads the chunks' tables.
func (s *Snapshot) Extents(ctx context.Context, offset, length int64, limit int) ([]block.Extent, error) {
	length = min(length, s.size-offset)
	if offset < 0 || length <= 0 || limit < 1 {
		return nil, s.named(fmt.Errorf("cannot get the extents of %d bytes at offset %d: %w", length, offset, block.ErrRange))
	}
	var e extents
	err := s.persist(ctx, nil, func(ctx context.Context) error {
		e = extents{limit: limit}
		if err := s.addExtents(ctx, &e, offset, length); err != nil {
			return s.named(err)
		}
		return s.checkExists(ctx)
	})
	if err != nil {
		return nil, err
	}
	return e.list, nil
}

// addExtents adds the extents of a range.
func (s *Snapshot) addExtents(ctx context.Context, e *extents, offset, length int64) error {
	for at, end := offset, offset+length; at < end && !e.full; {
		in := at & (1<<s.shift - 1)
		n := min(end-at, 1<<s.shift-in, wire.MaxSums*block.Size-in%(wire.MaxSums*block.Size))
		if err := s.addChunkExtents(ctx, e, at, n); err != nil {
			return err
		}
		at += n
	}
	return nil
}

// addChunkExtents adds the extents of a range within a chunk.
func (s *Snapshot) addChunkExtents(ctx context.Context, e *extents, at, n int64) error {
	codes, there, err := s.codes(ctx, wire.Call{Op: wire.OpTable}, at, n)
	if err != nil {
		return err
	}
	if !there {
		return s.parent.addExtents(ctx, e, at, n)
	}
	return e.addCodes(ctx, at, n, codes, s.parent)
}

// codes reads the codes of a range within a chunk, with a call of the given kind. there: the chunk
// exists.
func (s *Snapshot) codes(ctx context.Context, w wire.Call, at, n int64) (codes []uint32, there bool, err error) {
	in := uint32(at & (1<<s.shift - 1))
	first, last := in/block.Size, (in+uint32(n)-1)/block.Size
	w.Offset, w.Length = first*block.Size, (last-first+1)*block.Size
	there, err = s.ask(ctx, uint32(at>>s.shift), &w)
	return w.Codes, there, err
}

// Deleted reports whether a chunk server has said that the snapshot was deleted.
func (s *Snapshot) Deleted() bool { return s.deleted.Load() }

var _ block.Device = (*Snapshot)(nil)
