package store

import (
	"bytes"
	"fmt"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
	"pstorage/meta/rules"
)

// # First writes over a frozen layer
//
// When the power fails, a write that was not flushed may leave its code without its data. The
// content of the block then depends on what the layer had there before:
//
//   - If the layer had data, the block has the old data, or a mixture of old and new. Any unflushed
//     overwrite may leave that.
//   - If it had none, the block showed the data of the layers below. Those were flushed, and must
//     not be lost. So the block has to become absent again.
//
// After a crash, the store recognizes the second case by the hole that the file has there
// (disk.File.Hole). For that, two rules must hold whenever a checksum replaces the code of a block
// that has no data in this layer, but has some in a lower one:
//
//   - If the code was Absent, the file has a hole there, durably. Data without a code are punched
//     first.
//   - If the code was Zeros or Lost, the file has no hole there, durably. With a journal, the code
//     Zeros stays in the file until the new data is durable (write_deferred.go). In the other
//     cases, zeros are written first.
//
// Also, data are punched only when the code that replaces theirs is durable. Until then they stay
// in place (reclaim.go).
//
// In a clone, every absent block counts as one that a lower layer has, since the parent may show
// there. Each change of a clone says that it is one (Access.Clone). Before the first change after a
// start, the store does not know whether a file is a clone. That does no harm: if there is a hole,
// absent is right for every file.
//
// If no lower layer has the block, the store assumes that a hole is durable, without a sync. So no
// data may stay without a code. They would come back under the code of a later write whose own data
// are lost. Leftovers of writes and discards after a crash are punched when the replica is cleared
// or rebuilt (layer.punchAbsent), and those of a write without space when it is refused. If
// discards have left data above a layer that is gone by now, zeros are written first.
//
// Punching or writing zeros first costs a sync. That is rare, except for writes to discarded blocks
// in a store without a journal. Other first writes cost one system call, which checks for the hole.
//
// Some file systems do not tell which blocks were never written (disk.FS.CheckHoles). There, the
// store does not rely on holes. It syncs the data of each block that had none before it writes the
// checksum (allocate), so that there is no checksum without data. That is a sync for each first
// write of a block that a lower layer, or a clone's parent, has.

// writeOrder says when the checksums of a write may reach the disk.
type writeOrder uint8

const (
	anyOrder     writeOrder = iota
	dataAhead               // the write syncs its data before it stores the checksums
	sumsDeferred            // those that replace Zeros are stored by the next sync (write_deferred.go)
)

// mayHaveLeftData reports whether discards may have left data in n blocks. It must not be punched
// before their codes are durable, or the checksums of that data could remain over holes.
func (l *layer) mayHaveLeftData(first, n uint32) bool {
	lower := l.r.chain(l.num - 1)
	for block := first; block < first+n; block++ {
		if l.code(block) == chunk.Zeros && l.hides(lower, block) {
			hole, err := l.f.Hole(l.offset(block), int64(first+n-block)*chunk.BlockSize)
			return !hole || err != nil
		}
	}
	return false
}

// isFirstWrite tells whether one of n blocks has no data, and hides a lower block or was discarded.
func (l *layer) isFirstWrite(first, n uint32) bool {
	lower := l.r.chain(l.num - 1)
	for block := first; block < first+n; block++ {
		if code := l.code(block); !chunk.HasData(code) && (code != chunk.Absent || l.hides(lower, block)) {
			return true
		}
	}
	return false
}

// mimicsHole reports whether a write hides a lower block with data that has the checksum of zeros.
// Such data must be durable before its checksum, or the hole would pass for it after a crash (R23).
func (l *layer) mimicsHole(first uint32, sums []uint32, data []byte) bool {
	for i, sum := range sums {
		block := first + uint32(i)
		if l.code(block) != chunk.Absent || !l.hides(l.r.chain(l.num-1), block) {
			continue
		}
		if chunk.Verify(l.r.id, block, sum, zeros[:]) && !bytes.HasPrefix(data[i*chunk.BlockSize:], zeros[:]) {
			return true
		}
	}
	return false
}

// prepareFirstWrite makes these rules hold for n blocks that are about to get data. The caller
// holds the replica's mu.
func (s *Store) prepareFirstWrite(l *layer, first, n uint32) (order writeOrder, err error) {
	p := firstWrites{l: l, lower: l.r.chain(l.num - 1), end: first + n}
	mayDefer := s.journaled(l.r) && l.r.rebuild == nil
	var refused error
	for block := first; block < p.end && refused == nil; block++ {
		zeros, err := p.look(block)
		switch {
		case err != nil:
			return order, s.fail(l.r, "punch", err)
		case zeros && mayDefer && l.code(block) == chunk.Zeros:
			order = sumsDeferred
		case zeros:
			refused = s.zeroFirst(l, block)
			p.changed = p.changed || refused == nil
		}
	}
	if p.changed { // even if the write is refused, because the next one assumes that holes are durable
		sync := s.syncFirstWrite
		if p.punched {
			sync = s.syncHoles
		}
		if err := sync(l); err != nil {
			return order, err
		}
	}
	return order, refused
}

// firstWrites prepares the blocks of a write.
type firstWrites struct {
	l     *layer
	lower []*layer
	end   uint32

	asked, hole      bool // Hole was called for the rest of the range, and found only a hole
	changed, punched bool
}

// look punches a block that must be a hole, and tells whether zeros must be written to it.
func (p *firstWrites) look(block uint32) (zeros bool, err error) {
	code := p.l.code(block)
	if chunk.HasData(code) {
		return false, nil
	}
	switch hides := p.l.hides(p.lower, block); {
	case code == chunk.Absent && !hides:
		return false, nil
	case code != chunk.Absent && (hides || p.l.r.reclaim.unsure.Load()):
		return true, nil
	}
	empty, err := p.empty(block)
	if empty || err != nil {
		return false, err
	}
	if code != chunk.Absent {
		return true, nil
	}
	p.changed, p.punched = true, true
	return false, p.l.f.Punch(p.l.offset(block), chunk.BlockSize)
}

// empty tells whether the block's place in the file is a hole. It first checks the whole range at
// once, which usually is one.
func (p *firstWrites) empty(block uint32) (bool, error) {
	off := p.l.offset(block)
	if !p.asked {
		var err error
		if p.hole, err = p.l.f.Hole(off, int64(p.end-block)*chunk.BlockSize); err != nil {
			return false, err
		}
		p.asked = true
	}
	if p.hole {
		return true, nil
	}
	return p.l.f.Hole(off, chunk.BlockSize)
}

// zeroFirst writes zeros to a block that is about to get data.
func (s *Store) zeroFirst(l *layer, block uint32) error {
	if _, err := l.f.WriteAt(zeros[:], l.offset(block)); err != nil {
		return s.noRoom(l, err)
	}
	return nil
}

// punchAbsent punches data in n blocks whose codes say that they have none, and tells whether there
// were any. No other request uses the blocks.
func (l *layer) punchAbsent(first, n uint32, code func(block uint32) uint32) (some bool, err error) {
	for end := first + n; first < end; {
		run := uint32(0)
		for first+run < end && !chunk.HasData(code(first+run)) {
			run++
		}
		if run == 0 {
			first++
			continue
		}
		off, length := l.offset(first), int64(run)*chunk.BlockSize
		hole, err := l.f.Hole(off, length)
		if err == nil && !hole {
			some, err = true, l.f.Punch(off, length)
		}
		if err != nil {
			return some, fmt.Errorf("%w: blocks %d+%d: %w", storeapi.ErrIO, first, run, err)
		}
		first += run
	}
	return some, nil
}

// syncFirstWrite syncs changes that must be durable before the next one.
func (s *Store) syncFirstWrite(l *layer) error {
	return s.syncFile(l, l.f, nil, func(err error) error { return s.failSync(l, l.table != nil, err) })
}

// syncHoles is syncFirstWrite after data without codes were punched. If it fails, the replica
// cannot be rewritten, as the store could not restore the holes.
func (s *Store) syncHoles(l *layer) error {
	err := s.syncFirstWrite(l)
	if err != nil {
		err = s.fail(l.r, "sync", err)
	}
	return err
}

// hides tells whether the layer may hide other data of the block: a lower layer has it or is not in
// memory, the file is a clone, or the replica has a pack.
func (l *layer) hides(lower []*layer, block uint32) bool {
	if l.r.file.clone.Load() || l.r.pack.exists() && !l.r.file.left.Has(rules.PackHides) {
		return true
	}
	for _, l := range lower {
		if !l.table.has(block) || l.code(block) != chunk.Absent {
			return true
		}
	}
	return false
}
