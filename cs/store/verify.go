package store

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/pack"
	"pstorage/cs/storeapi"
	"pstorage/internal/openfiles"
	"pstorage/meta/packpb"
)

const (
	// verifyRun is the most blocks that one read of a verification covers.
	verifyRun = 32
	// verifyTries is how often a mismatch is checked again while clients write, before the replica is
	// locked for a final check. Usually the block was just being written.
	verifyTries = 4
)

// Verified has the results of the verification of a replica.
type Verified struct {
	Blocks uint64 // blocks with data that match their checksums
	Bytes  uint64 // read
	Bad    uint64 // blocks that do not match, or cannot be read; a file that cannot be used at all counts as one
	Mended uint64 // of these, blocks that match now, or were marked as lost
	Lost   uint64 // of these, blocks that were marked as lost
}

// errChanged: the replica was changed in a way that ends the operation.
var errChanged = errors.New("the replica has changed state")

// verifying is a verification of one replica.
type verifying struct {
	s      *Store
	r      *replica
	layers []*layer
	blocks uint32       // blocks of the replica; does not change while its layers are the same
	file   chunk.Header // header of the present layer's file
	pace   func(bytes int) error
	codes  [tablePage]uint32
	table  []byte // buffers for raw reads
	data   []byte
	block  []byte
	how    *Mending        // nil: only verify
	shard  *pack.SelfCheck // nil unless the replica is a complete shard
	sum    Verified
	bad    []badPart
}

// badPart is a block that does not match its code, or a page of the table that differs on the disk
// from the one in memory.
type badPart struct {
	l     *layer
	block uint32 // for a page: its first block
	page  bool
}

// Verify reads all data of a replica in sync from the disk, and compares them with their checksums.
// It calls pace before each read, and ends if that returns an error. It reports bad parts and, if
// how is given, repairs them from other replicas (verify_repair.go). It records the date durably.
func (s *Store) Verify(id chunk.ID, pace func(bytes int) error, how *Mending) (Verified, error) {
	if s.closed.Load() {
		return Verified{}, storeapi.ErrClosed
	}
	r := s.lookup(id)
	if r == nil {
		return Verified{}, chunkError(id, storeapi.ErrNoChunk)
	}
	v := &verifying{s: s, r: r, pace: pace, how: how, table: disk.Buffer(disk.RawUnit), data: disk.Buffer(verifyRun * chunk.BlockSize),
		block: disk.Buffer(chunk.BlockSize)}
	var err error
	if how != nil {
		err = s.rewrite(r)
	}
	if err == nil {
		err = v.all()
	}
	if err == nil && how != nil {
		err = v.repair()
	}
	intact := v.sum.Bad == v.sum.Mended // otherwise the codes cannot be trusted
	if err == nil && intact {
		err = v.guardTables()
	}
	if err == nil && intact && !r.log.open.Load() {
		err = s.reclaim(r, pace) // an earlier process may have left discarded data, and no client is held up
	}
	if err == nil {
		err = s.noteVerified(r)
	}
	return v.sum, chunkError(id, err)
}

func (v *verifying) all() error {
	v.r.mu.RLock()
	err := v.r.verifiable()
	v.layers, v.blocks = slices.Clone(v.r.layers), v.r.blocks
	if packpb.IsShard(v.r.id.File) && v.r.version == packpb.ShardComplete {
		v.shard = pack.NewSelfCheck()
	}
	v.r.mu.RUnlock()
	for i := 0; i < len(v.layers) && err == nil; i++ {
		err = v.layer(v.layers[i])
	}
	if err == nil && v.shard != nil && v.sum.Bad == 0 {
		if cause := v.shard.Err(); cause != nil {
			v.sum.Bad++
			v.s.reportBad(v.r, cause.Error(), true)
		}
	}
	return err
}

// passed counts a block that matches its checksum.
func (v *verifying) passed(block uint32, data []byte) {
	v.sum.Blocks++
	if v.shard != nil {
		v.shard.Add(int64(block)*chunk.BlockSize, data)
	}
}

// guardTables guards the pages that an earlier version or a power cut has left unguarded.
func (v *verifying) guardTables() error {
	for _, l := range v.layers {
		changed := false
		err := v.alone(l, func() (err error) {
			l.blank.Store(l.table.isBlank()) // damaged entries made it freeze the layers below
			if changed, err = l.guardAll(); changed {
				v.s.markDirty(l)
			}
			if err != nil { // the table is as valid as before
				v.s.logger.Warn("cannot convert a block table", "chunk", v.r.id.String(), "layer", l.num, "error", err)
			}
			return nil
		})
		if changed {
			err = v.s.syncLayer(l)
		}
		if err != nil && !errors.Is(err, errChanged) {
			return err
		}
	}
	return nil
}

// verifiable returns why a replica cannot be verified now, or nil. Other replicas are verified once
// they are in sync. The caller holds mu.
func (r *replica) verifiable() error {
	switch {
	case r.state == 0 || r.state == removing:
		return storeapi.ErrNoChunk
	case r.state != InSync:
		return storeapi.ErrStaleReplica
	case r.failed.Load():
		return storeapi.ErrIO
	case r.unverified != Sound:
		return storeapi.ErrUnverified
	}
	return nil
}

// current returns an error if the replica cannot be verified any more, or no longer has the layer.
// The caller holds r.mu.
func (v *verifying) current(l *layer) error {
	if err := v.r.verifiable(); err != nil {
		return err
	}
	if v.r.layer(l.num) != l {
		return errChanged
	}
	return nil
}

func (v *verifying) layer(l *layer) error {
	if v.how != nil {
		if err := v.restoreFile(l); err != nil {
			return err
		}
	}
	raw, err := v.s.fs.OpenRaw(v.s.layerName(v.r.id, l.file))
	if openfiles.Exhausted(err) { // says nothing about the replica
		return err
	}
	if err != nil {
		return v.unusable(l, err)
	}
	defer raw.Close()
	if v.file, err = checkHeader(raw, chunk.Header{ID: v.r.id, Layer: l.file, Blocks: v.blocks}); err != nil {
		return v.unusable(l, err)
	}
	for first := uint32(0); first < v.blocks; first += tablePage {
		if err := v.page(l, raw, first, min(tablePage, v.blocks-first)); err != nil {
			return err
		}
	}
	return nil
}

// unusable reports a file that cannot be read at all, unless the layer was removed meanwhile.
func (v *verifying) unusable(l *layer, cause error) error {
	v.r.mu.RLock()
	err := v.current(l)
	v.r.mu.RUnlock()
	if err != nil {
		return err
	}
	if v.how != nil && isFileDamage(cause) { // the leader records how many blocks a repair is about to give up
		v.sum.Bad += uint64(v.blocks)
	} else {
		v.sum.Bad++
	}
	v.s.reportBad(v.r, fmt.Sprintf("layer %d: %v", l.num, cause), isFileDamage(cause))
	return nil
}

// page verifies one page of the table, and the blocks whose codes are on it.
func (v *verifying) page(l *layer, raw disk.Raw, first, n uint32) error {
	if err := v.pace(disk.RawUnit); err != nil {
		return err
	}
	v.sum.Bytes += disk.RawUnit
	same, err := v.sameCodes(l, raw, first, n)
	if err != nil {
		return v.notLoaded(err)
	}
	if !same {
		if err := v.pageAgain(l, raw, first, n); err != nil {
			return err
		}
	}
	for i := uint32(0); i < n; {
		if !chunk.HasData(v.codes[i]) {
			i++
			continue
		}
		run := uint32(1)
		for run < verifyRun && i+run < n && chunk.HasData(v.codes[i+run]) {
			run++
		}
		if err := v.run(l, raw, first+i, v.codes[i:i+run]); err != nil {
			return err
		}
		i += run
	}
	return nil
}

// sameCodes compares a page of the table on the disk with the one in memory. Since clients may
// change codes at any time, each code on the disk must equal the one in memory before or after the
// read.
func (v *verifying) sameCodes(l *layer, raw disk.Raw, first, n uint32) (bool, error) {
	if err := v.load(l, first, n); err != nil {
		return false, err
	}
	for range verifyTries {
		before := chunk.EncodeCodes(v.block, v.codes[:n])
		_, readErr := raw.ReadAt(v.table, chunk.CodeOffset(first))
		if err := v.load(l, first, n); err != nil || readErr != nil {
			return false, err
		}
		same := true
		for i := uint32(0); i < n && same; i++ {
			block, entry := first+i, pageCodes(v.table).code(i)
			same = v.file.Stores(block, entry, v.codes[i]) || v.file.Stores(block, entry, pageCodes(before).code(i)) ||
				v.file.Stores(block, entry, chunk.Zeros) && l.open().deferred.overlaps(block, 1)
		}
		if same {
			return true, nil
		}
	}
	return false, nil
}

// notLoaded handles a table that cannot be loaded. If the disk has failed, loadLayers has reported
// that.
func (v *verifying) notLoaded(err error) error {
	if !errors.Is(err, storeapi.ErrIO) {
		return err
	}
	v.sum.Bad++
	return nil
}

// load copies codes from memory.
func (v *verifying) load(l *layer, first, n uint32) error {
	return v.with(l, v.r.mu.RLock, v.r.mu.RUnlock, func() error {
		for i := range n {
			v.codes[i] = l.code(first + i)
		}
		return nil
	})
}

// alone calls do while no request can use the replica.
func (v *verifying) alone(l *layer, do func() error) error {
	return v.with(l, v.r.mu.Lock, v.r.mu.Unlock, do)
}

// with calls do with r.mu held and the layer ready.
func (v *verifying) with(l *layer, lock, unlock func(), do func() error) error {
	for {
		lock()
		err := v.current(l)
		if err != nil || l.ready() {
			if err == nil {
				err = do()
			}
			unlock()
			return err
		}
		unlock()
		if err := v.s.loadLayers(v.r, func() []*layer {
			if v.r.layer(l.num) != l {
				return nil
			}
			return []*layer{l}
		}); err != nil {
			return err
		}
	}
}

// pageAgain decides whether a page of the table is bad. It reads the page only once, because a disk
// error would affect every reader.
func (v *verifying) pageAgain(l *layer, raw disk.Raw, first, n uint32) error {
	good := false
	err := v.alone(l, func() error {
		good = v.pageMatches(l, raw, first, n)
		return nil
	})
	if err != nil || good {
		return err
	}
	v.sum.Bad++
	v.bad = append(v.bad, badPart{l: l, block: first, page: true})
	v.s.reportBad(v.r, fmt.Sprintf("layer %d: the block table on disk is corrupt for blocks %d+%d", l.num, first, n), true)
	return nil
}

// run verifies consecutive blocks.
func (v *verifying) run(l *layer, raw disk.Raw, first uint32, codes []uint32) error {
	p := v.data[:len(codes)*chunk.BlockSize]
	if err := v.pace(len(p)); err != nil {
		return err
	}
	_, readErr := raw.ReadAt(p, v.file.DataOffset(first))
	v.sum.Bytes += uint64(len(p))
	for i, code := range codes {
		block := first + uint32(i)
		if data := p[i*chunk.BlockSize:][:chunk.BlockSize]; readErr == nil && chunk.Verify(v.r.id, block, code, data) {
			v.passed(block, data)
			continue
		}
		if err := v.blockAgain(l, raw, block); err != nil {
			return err
		}
	}
	return nil
}

// blockAgain decides whether a block is bad. If the disk cannot read the block, it may take long to
// say so. So the block is first read without the lock.
func (v *verifying) blockAgain(l *layer, raw disk.Raw, block uint32) error {
	var good bool
	var readErr error
	for try := 0; try < verifyTries && !good && readErr == nil; try++ {
		_, readErr = raw.ReadAt(v.block, v.file.DataOffset(block))
		if err := v.with(l, v.r.mu.RLock, v.r.mu.RUnlock, func() error {
			good = readErr == nil && chunk.Verify(v.r.id, block, l.code(block), v.block)
			return nil
		}); err != nil {
			return err
		}
	}
	var err error
	if !good {
		err = v.alone(l, func() error {
			good = v.matches(l, raw, block, readErr)
			return nil
		})
	}
	switch {
	case err != nil:
		return err
	case good:
		v.passed(block, v.block)
		return nil
	}
	v.sum.Bad++
	v.bad = append(v.bad, badPart{l: l, block: block})
	if readErr != nil {
		v.s.reportBad(v.r, readErr.Error(), false)
	} else {
		_ = v.s.corrupt(v.r, l.num, block)
	}
	return nil
}

// matches tells whether a block has no data, or data that match their checksum. readErr is the
// error of an earlier read of the block. The caller holds r.mu exclusively.
func (v *verifying) matches(l *layer, raw disk.Raw, block uint32, readErr error) bool {
	code := l.code(block)
	if !chunk.HasData(code) {
		return true
	}
	if readErr == nil {
		_, readErr = raw.ReadAt(v.block, v.file.DataOffset(block))
	}
	return readErr == nil && chunk.Verify(v.r.id, block, code, v.block)
}

// noteVerified records the date of a verification, durably.
func (s *Store) noteVerified(r *replica) error {
	r.ctl.Lock()
	defer r.ctl.Unlock()
	if r.state != InSync {
		return errChanged
	}
	now := time.Now().Unix()
	if err := s.db.commit(disk.Change{Key: idKey(kindVerified, r.id), Value: encodeUint64(uint64(now))}); err != nil {
		return err
	}
	r.verified.Store(now)
	r.postponedAt.Store(0)
	return nil
}
