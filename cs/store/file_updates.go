package store

import (
	"cmp"
	"maps"
	"slices"

	"pstorage/cs/disk"
)

// fileRecord is the durable state of a file. It outlasts the file's replicas here, because a store
// cannot tell a deleted volume from one that may get a replica again. Without the record, a delayed
// Prepare would admit a holder that was fenced (R5fence).
type fileRecord struct {
	epoch  uint64
	gone   LayerSet
	origin string
}

// fileUpdate modifies the record of a file.
type fileUpdate func(*fileRecord)

// updateFile adds what must be durable before the replica is created.
func (p Preparation) updateFile(rec *fileRecord) {
	rec.epoch, rec.gone, rec.origin = max(rec.epoch, p.Epoch), rec.gone.missing(p.Layers), cmp.Or(p.Origin, rec.origin)
}

// update commits one update of the file.
func (f *file) update(db *committer, u fileUpdate) error { return fileUpdates{f: {u}}.commit(db) }

// fileUpdates has the updates of each file, in order.
type fileUpdates map[*file][]fileUpdate

// commit records what is new about all files in one transaction, and then updates the mirror in
// memory. When it returns, no write of a lower epoch is in progress.
func (u fileUpdates) commit(db *committer) error {
	var changes []disk.Change
	var mirror []func()
	for _, f := range slices.SortedFunc(maps.Keys(u), func(a, b *file) int { return cmp.Compare(a.id, b.id) }) {
		f.ctl.Lock()
		defer f.ctl.Unlock()
		old := fileRecord{f.epoch.Load(), f.goneLayers(), f.storedOrigin()}
		rec := old
		for _, update := range u[f] {
			update(&rec)
		}
		if rec.epoch != old.epoch {
			changes = append(changes, disk.Change{Key: epochKey(f.id), Value: encodeUint64(rec.epoch)})
			mirror = append(mirror, func() { f.fence(rec.epoch) })
		}
		if !slices.Equal(rec.gone, old.gone) {
			changes = append(changes, disk.Change{Key: goneKey(f.id), Value: rec.gone.encode()})
			mirror = append(mirror, func() { f.setGone(rec.gone) })
		}
		if rec.origin != old.origin {
			changes = append(changes, disk.Change{Key: originKey(f.id), Value: []byte(rec.origin)})
			mirror = append(mirror, func() { f.origin.Store(&rec.origin) })
		}
	}
	if err := db.commit(changes...); err != nil {
		return err
	}
	for _, update := range mirror {
		update()
	}
	return nil
}
