package blockstore

import (
	"pstorage/blockstore/block"
	"pstorage/cs/chunk"
	"pstorage/cs/wire"
)

// source returns the snapshot that has all of a range, and the chunk, if the client knows that
// without a call; else nil.
func (u *parent) source(at, n int64) (*Snapshot, *snapshotChunk) {
	for u != nil && u.shows(at, n) == n {
		s := u.snapshot()
		index, in := uint32(at>>s.shift), at&(1<<s.shift-1)
		ch := s.chunk(index)
		switch {
		case in+n > 1<<s.shift:
			return nil, nil
		case ch == nil: // this snapshot has nothing of the range
		case s.parent == nil:
			return s, ch
		default:
			here, known := s.c.presences.get(presenceKey{s, index, uint32(in) / block.Size / wire.MaxSums})
			if !known {
				return nil, nil
			}
			there, length := here.run(uint32(in), uint32(n))
			if length < uint32(n) {
				return nil, nil
			}
			if there {
				return s, ch
			}
		}
		u = s.parent
	}
	return nil, nil
}

// readDirectly sends a read of blocks that the clone does not have straight to the snapshot that
// has them, with the other calls of the batch. That costs no more than a read of the clone's own
// blocks. readDirectly reports whether it has sent the read. If the call fails, the fragment goes
// to the filler (clone_read.go). ch.mu is held.
func (v *Volume) readDirectly(b *batch, f *fragment) bool {
	at := v.place(f)
	s, ch := v.parent.Load().source(at, int64(f.length))
	if s == nil {
		return false
	}
	id := chunk.ID{File: s.file, Index: uint32(at >> s.shift)}
	r, _ := pick(ch.insync, f, id, b.now)
	vs := r.to
	if vs == nil {
		return false
	}
	f.makeCalls(1)
	c := &f.calls[0]
	c.fragment, c.Done = f, (*directReads)(v)
	c.Op, c.Flags, c.Data, c.Sums = wire.OpRead, wire.FlagFrozen, nil, nil
	c.Chunk, c.Layer, c.Epoch, c.Version = id, s.layer, 0, ch.version
	in := uint32(at & (1<<s.shift - 1))
	c.Offset = in / block.Size * block.Size
	_, c.Length = f.blocks()
	c.Dst = f.target(int(c.Length))
	c.begin(vs, int64(c.Length), false)
	c.timing = vs.link.reads.begin(b.now, int64(c.Length))
	b.add(vs.link, &c.Call)
	if p := newProbe(r.probe, &c.Call, b.now); p != nil {
		b.add(r.probe.link, &p.Call)
	}
	return true
}

// directReads handles the replies to readDirectly's calls.
type directReads Volume

// CompleteCalls implements wire.Completer.
func (t *directReads) CompleteCalls(calls []*wire.Call) {
	v := (*Volume)(t)
	b := v.newBatch()
	for _, w := range calls {
		c := w.Owner.(*call)
		c.end()
		c.timing.end(b.now, c.succeeded())
		f, ch := c.fragment, c.fragment.ch
		v.copyRead(f)
		ch.mu.Lock()
		if c.Err != nil || c.Status != wire.OK {
			v.queueFill(f)
		} else {
			var ready fragmentList
			v.finishFragment(b, ch, f, &ready)
			v.issueAll(b, ch, &ready)
		}
		ch.mu.Unlock()
	}
	v.finishBatch(b)
}
