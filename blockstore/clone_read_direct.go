package blockstore

import (
	"pstorage/blockstore/block"
	"pstorage/cs/chunk"
	"pstorage/cs/wire"
)

// parentRead is a call to the level of a clone's chain that has some blocks of a fragment.
type parentRead struct {
	piece
	s       *Snapshot
	version uint64
	route   route
}

func (r *parentRead) chunkID() chunk.ID {
	return chunk.ID{File: r.s.file, Index: uint32(r.at >> r.s.shift)}
}

// planParentReads appends the calls that read some blocks of a fragment from the levels that have
// them, and zeroes the blocks that no level has. It returns nil if that takes more than the
// client knows without a call. ch.mu is held.
func (v *Volume) planParentReads(reads []parentRead, b *batch, f *fragment, want wire.BlockSet) []parentRead {
	u, w := v.parent.Load(), v.window(f)
	left, zeros := want, want
	for s := (*Snapshot)(nil); u != nil && !left.Empty(); u = s.parent {
		s = u.snapshot()
		if limit := min(u.size, s.length); limit < w.end() {
			if limit > w.at && limit%block.Size != 0 {
				return nil // the end of the block must be zeroed after the reply
			}
			left = left.And(w.before(limit))
		}
		ch := s.chunk(uint32(w.at >> s.shift))
		if ch == nil {
			continue
		}
		has, known := s.knownBlocks(w.at)
		if !known {
			return nil
		}
		for p := range w.pieces(left.And(has), has, maxHidden) {
			r := parentRead{piece: p, s: s, version: ch.version}
			if r.route = steerAmongUp(ch.insync, r.chunkID(), int64(len(p.data)), b.now); r.route.to == nil {
				return nil
			}
			reads = append(reads, r)
		}
		zeros, left = zeros.Without(left.And(has)), left.Without(has)
	}
	w.clearFrom(0, zeros)
	return reads
}

// steerAmongUp is steer for the servers that can be reached.
func steerAmongUp(servers []*volumeServer, id chunk.ID, length, now int64) route {
	var array [8]*volumeServer
	up := array[:0]
	for _, vs := range servers {
		if vs.link.is(linkUp) {
			up = append(up, vs)
		}
	}
	return steer(up, id, length, now)
}

// sendParentReads sends the reads with the other calls of the batch, each in its element of calls.
func sendParentReads(b *batch, f *fragment, reads []parentRead, calls []call, done wire.Completer) {
	for i := range reads {
		r, c := &reads[i], &calls[i]
		c.fragment, c.Done, c.Team = f, done, f.q.pool
		c.Op, c.Flags, c.Data, c.Sums = wire.OpRead, wire.FlagFrozen, nil, nil
		c.Chunk, c.Layer, c.Epoch, c.Version = r.chunkID(), r.s.layer, 0, r.version
		c.Offset, c.Length = uint32(r.at&(1<<r.s.shift-1)), uint32(len(r.data))
		c.Dst, c.Skip, c.ofClone = r.data, r.skip, r.s.parent != nil
		vs := r.route.to
		c.begin(vs, int64(c.Length), false)
		c.timing = vs.link.reads.begin(b.now, int64(c.Length))
		b.add(vs.link, &c.Call)
		if p := newProbe(r.route.probe, &c.Call, b.now); p != nil {
			b.add(r.route.probe.link, &p.Call)
		}
	}
}

// unread returns the blocks that failed calls were to read, and those that only a damaged table has
// placed in their level.
func unread(calls []call) (blocks wire.BlockSet) {
	for i := range calls {
		if c := &calls[i]; !c.succeeded() {
			blocks = blocks.Or(wire.BlockRange(c.Offset/block.Size, (c.Offset+c.Length)/block.Size-1).Without(c.Skip))
		} else if c.ofClone {
			blocks = blocks.Or(absentIn(&c.Call).Without(c.Skip))
		}
	}
	return blocks
}

// readWithParent sends a read to a replica of the clone, and the reads of the blocks that are known
// to be absent there to the parent. The fragment is answered when all of them are. readWithParent
// reports whether it has sent the calls. ch.mu is held.
func (v *Volume) readWithParent(b *batch, f *fragment, vs *volumeServer, absent wire.BlockSet) bool {
	var array [2]parentRead
	reads := v.planParentReads(array[:0], b, f, absent)
	if len(reads) == 0 {
		return false
	}
	f.makeCalls(1 + len(reads))
	f.pending.Store(int32(len(f.calls)))
	v.readFrom(b, f, &f.calls[0], vs)
	f.calls[0].Skip = absent
	sendParentReads(b, f, reads, f.calls[1:], v)
	return true
}

// readDirectly sends the reads of a fragment's missing blocks straight to the snapshots that have
// them, with the other calls of the batch. That costs no more than a read of the clone's own
// blocks. readDirectly reports whether it has sent any. If a call fails, the fragment goes to the
// filler (clone_read.go). ch.mu is held.
func (v *Volume) readDirectly(b *batch, f *fragment) bool {
	var array [2]parentRead
	reads := v.planParentReads(array[:0], b, f, f.missing)
	if len(reads) == 0 {
		return false
	}
	f.makeCalls(len(reads))
	f.pending.Store(int32(len(reads)))
	sendParentReads(b, f, reads, f.calls, (*directReads)(v))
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
		f := c.fragment
		if f.pending.Add(-1) != 0 {
			continue
		}
		if f.missing = unread(f.calls); !f.missing.Empty() {
			v.queueFill(f)
			continue
		}
		f.copyOut()
		v.finishRead(b, f)
	}
	v.finishBatch(b)
}

// finishRead ends a fragment whose chunk is not locked, and issues those that have waited for it.
func (v *Volume) finishRead(b *batch, f *fragment) {
	var ready fragmentList
	ch := f.ch
	ch.mu.Lock()
	defer ch.mu.Unlock()
	v.finishFragment(b, ch, f, &ready)
	v.issueAll(b, ch, &ready)
}
