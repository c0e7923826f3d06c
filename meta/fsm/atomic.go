package fsm

import (
	"bytes"
	"maps"
	"slices"
)

// undoRecord is what a key had before it was changed.
type undoRecord struct {
	bucket     *bucket
	key, value []byte
	existed    bool
}

// atomically undoes the changes of a function if it fails. A batch of entries shares one database
// transaction, so commands normally check everything first. This is for those with too many steps.
func (tx *txn) atomically(change func() error) error {
	tx.storeBlocks()
	var log []undoRecord
	outer, counts := tx.undo, maps.Clone(tx.changed)
	tx.undo = &log
	err := change()
	if tx.undo = outer; err == nil {
		if outer != nil {
			*outer = append(*outer, log...)
		}
		return nil
	}
	tx.undo = nil
	for _, r := range slices.Backward(log) {
		if r.existed {
			tx.put(r.bucket, r.key, r.value)
		} else {
			tx.delete(r.bucket, r.key)
		}
	}
	tx.undo, tx.changed = outer, counts
	clear(tx.blocks)
	clear(tx.policies)
	return err
}

func (tx *txn) remember(b *bucket, key []byte) {
	if tx.undo != nil {
		found, value := b.Cursor().Seek(key) // unlike Get, this tells an empty value from none
		*tx.undo = append(*tx.undo, undoRecord{b, slices.Clone(key), append([]byte{}, value...), bytes.Equal(found, key)})
	}
}
