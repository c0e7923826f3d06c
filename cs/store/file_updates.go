package store

import (
	"cmp"
	"maps"
	"slices"

	"pstorage/cs/disk"
)

// fileUpdates has the preparations of each file. They carry its epoch, layers and origin, which
// must be durable before a replica is created.
type fileUpdates map[*file][]Preparation

// commit records what is new about all files in one transaction. When it returns, no write of a
// lower epoch is in progress.
func (u fileUpdates) commit(db *committer) error {
	var changes []disk.Change
	var mirror []func()
	for _, f := range slices.SortedFunc(maps.Keys(u), func(a, b *file) int { return cmp.Compare(a.id, b.id) }) {
		f.ctl.Lock()
		defer f.ctl.Unlock()
		epoch, gone, origin := f.epoch.Load(), f.goneLayers(), f.storedOrigin()
		for _, p := range u[f] {
			epoch, gone, origin = max(epoch, p.Epoch), gone.missing(p.Layers), cmp.Or(p.Origin, origin)
		}
		if epoch != f.epoch.Load() {
			changes = append(changes, disk.Change{Key: epochKey(f.id), Value: encodeUint64(epoch)})
			mirror = append(mirror, func() { f.fence(epoch) })
		}
		if !slices.Equal(gone, f.goneLayers()) {
			changes = append(changes, disk.Change{Key: goneKey(f.id), Value: gone.encode()})
			mirror = append(mirror, func() { f.setGone(gone) })
		}
		if origin != f.storedOrigin() {
			changes = append(changes, disk.Change{Key: originKey(f.id), Value: []byte(origin)})
			mirror = append(mirror, func() { f.origin.Store(&origin) })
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
