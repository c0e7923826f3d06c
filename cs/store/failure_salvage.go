package store

import (
	"bytes"
	"errors"
	"maps"
	"slices"

	"pstorage/cs/chunk"
	"pstorage/cs/journal"
)

// A checkpoint frees the journal even if the sync of a replica has failed, or one bad file would
// stop all writes. But that replica may be the last one, and the kernel may evict the pages that it
// failed to write. So the checkpoint keeps the replica's journaled blocks in memory, until the
// replica is rewritten or dropped.

// maxSalvaged is the most blocks that a store keeps. It is four times an internal journal.
const maxSalvaged = 256 << 20 / chunk.BlockSize

var errSalvageLimit = errors.New("they exceed 256 MiB")

// salvagedBlocks has the data of each block's last record. It is not changed once it is published.
type salvagedBlocks map[uint32][]byte

// salvager keeps the journaled blocks of failed replicas.
type salvager struct {
	files []*openFile // that may have salvaged blocks
}

// salvageTarget is a layer whose records are being collected.
type salvageTarget struct {
	l      *layer
	file   *openFile
	since  uint64
	blocks salvagedBlocks
}

// held returns the number of salvaged blocks, and forgets the files that have none.
func (v *salvager) held() (n int) {
	v.files = slices.DeleteFunc(v.files, func(o *openFile) bool {
		blocks := o.salvaged.Load()
		if blocks != nil {
			n += len(*blocks)
		}
		return blocks == nil
	})
	return n
}

// beforeRewrite salvages the records that no checkpoint has seen yet. It runs no checkpoint, whose
// syncs could make a disk's brief failure permanent.
func (v *salvager) beforeRewrite(s *Store, r *replica) {
	s.checkpointer.one.Lock()
	defer s.checkpointer.one.Unlock()
	r.mu.RLock()
	layers := slices.Clone(r.layers)
	r.mu.RUnlock()
	if !s.retired.Load() { // the records of a retired journal are outdated
		v.salvage(s, layers)
	}
}

// salvage keeps the records of layers that could not be synced, as far as it can. The caller holds
// checkpointer.one.
func (v *salvager) salvage(s *Store, failed []*layer) {
	free, targets := maxSalvaged-v.held(), map[layerKey]*salvageTarget{}
	for _, l := range failed {
		l.r.ctl.Lock()
		if t := newSalvageTarget(l); t != nil {
			targets[layerKey{l.r.id, l.num}] = t
		}
		l.r.ctl.Unlock()
	}
	if len(targets) == 0 {
		return
	}
	_ = s.journal.WriteOut() // a journal that has failed still has the records that were promised
	var exceeded error
	err := s.journal.Scan(func(r *journal.Record) {
		if t := targets[layerKey{r.ID, r.Layer}]; t != nil && r.Seq >= t.since && !t.add(r, &free) {
			exceeded = errSalvageLimit
		}
	})
	for _, t := range targets {
		if t.publish() && !slices.Contains(v.files, t.file) {
			v.files = append(v.files, t.file)
		}
	}
	if err := errors.Join(err, exceeded); err != nil {
		s.logger.Warn("cannot keep all journaled writes of failed replicas in memory", "error", err)
	}
}

// newSalvageTarget returns nil if the layer will not be rewritten. The caller holds r.ctl.
func newSalvageTarget(l *layer) *salvageTarget {
	r, o := l.r, l.opened.Load()
	if o == nil || !r.failed.Load() || r.unrewritable.Load() || r.demoted {
		return nil
	}
	t := &salvageTarget{l: l, file: o, since: r.since, blocks: salvagedBlocks{}}
	if earlier := o.salvaged.Load(); earlier != nil {
		maps.Copy(t.blocks, *earlier)
	}
	return t
}

// add applies a record, and reports whether its blocks were within the limit.
func (t *salvageTarget) add(r *journal.Record, free *int) (complete bool) {
	complete = true
	for i := range r.Blocks {
		if t.blocks[r.First+i] != nil {
			delete(t.blocks, r.First+i)
			*free++
		}
		switch {
		case r.Sums == nil:
		case *free <= 0:
			complete = false
		default:
			t.blocks[r.First+i] = bytes.Clone(r.Data[i*chunk.BlockSize:][:chunk.BlockSize])
			*free--
		}
	}
	return complete
}

// publish gives the blocks to the layer, unless its replica was repaired or replaced meanwhile.
func (t *salvageTarget) publish() bool {
	r := t.l.r
	r.ctl.Lock()
	defer r.ctl.Unlock()
	if !r.failed.Load() || r.since != t.since || t.l.opened.Load() != t.file {
		return false
	}
	t.file.salvaged.Store(&t.blocks)
	return true
}

// restoreSalvaged copies a salvaged block to data, if that is what was last written to it.
func (l *layer) restoreSalvaged(block uint32, data []byte) bool {
	o := l.open()
	blocks := o.salvaged.Load()
	if blocks == nil || copy(data, (*blocks)[block]) == 0 {
		return false
	}
	return chunk.Verify(l.r.id, block, l.code(block), data) && !o.overwrites.reverted(block, data)
}
