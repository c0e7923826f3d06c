package store

import (
	"bytes"
	"cmp"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/journal"
	"pstorage/internal/retry"
)

// A checkpoint frees the journal even if the sync of a replica has failed, or one bad file would
// stop all writes. But that replica may be the last one, and the kernel may evict the pages that it
// failed to write. So the checkpoint keeps the replica's journaled blocks in memory, until the
// replica is rewritten or dropped. The store does not know which replicas are the last ones. So if
// the blocks exceed the limit, the checkpoint waits until enough replicas are rewritten or dropped.

// maxSalvaged is the most blocks that a store keeps. It is four times an internal journal.
const maxSalvaged = 256 << 20 / chunk.BlockSize

var errSalvageLimit = errors.New("the journaled writes of failed replicas exceed 256 MiB")

// salvagedBlocks has the data of each block's last record. It is not changed once it is published.
type salvagedBlocks map[uint32][]byte

// salvager keeps the journaled blocks of failed replicas.
type salvager struct {
	mu    sync.Mutex  // held while the journal is scanned or freed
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
func (v *salvager) beforeRewrite(s *Store, r *replica) error {
	r.mu.RLock()
	layers := slices.Clone(r.layers)
	r.mu.RUnlock()
	if s.retired.Load() { // the records of a retired journal are outdated
		return nil
	}
	return v.salvage(s, layers)
}

// beforeFree salvages the records of the layers whose syncs have failed in a checkpoint. It waits
// until they are within the limit, or the store is closed.
func (v *salvager) beforeFree(s *Store, failed []*layer) {
	err := v.salvage(s, failed)
	if err != nil {
		s.logger.Error("writes are waiting until failed replicas are repaired or replaced", "reason", err)
	}
	for err != nil && retry.Wait(s.checkpointer.quit, time.Second) {
		err = v.salvage(s, failed)
	}
}

// salvage keeps the records of layers that could not be synced, as far as they are readable. If
// they exceed the limit, it keeps none of them and fails.
func (v *salvager) salvage(s *Store, failed []*layer) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	free, targets := cmp.Or(s.options.maxSalvaged, maxSalvaged)-v.held(), map[layerKey]*salvageTarget{}
	for _, l := range failed {
		l.r.ctl.Lock()
		if t := newSalvageTarget(l); t != nil {
			targets[layerKey{l.r.id, l.num}] = t
		}
		l.r.ctl.Unlock()
	}
	if len(targets) == 0 {
		return nil
	}
	_ = s.journal.WriteOut() // a journal that has failed still has the records that were promised
	exceeded := false
	err := s.journal.Scan(func(r *journal.Record) {
		if t := targets[layerKey{r.ID, r.Layer}]; t != nil && r.Seq >= t.since && !exceeded {
			exceeded = !t.add(r, &free)
		}
	})
	if exceeded {
		return errSalvageLimit
	}
	if err != nil {
		s.logger.Warn("cannot read all journaled writes of failed replicas", "error", err)
	}
	for _, t := range targets {
		if t.publish() && !slices.Contains(v.files, t.file) {
			v.files = append(v.files, t.file)
		}
	}
	return nil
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
func (t *salvageTarget) add(r *journal.Record, free *int) bool {
	*free += len(t.blocks)
	for i := range r.Blocks {
		if r.Sums == nil {
			delete(t.blocks, r.First+i)
		} else {
			t.blocks[r.First+i] = bytes.Clone(r.Data[i*chunk.BlockSize:][:chunk.BlockSize])
		}
	}
	*free -= len(t.blocks)
	return *free >= 0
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
