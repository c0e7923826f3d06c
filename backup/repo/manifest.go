package repo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"pstorage/backup/objects"
)

// Description is what the caller records in a backup.
type Description struct {
	Volume    string          `json:"volume"`             // without a leading slash
	Snapshot  ID              `json:"snapshot"`           // the snapshot that was read
	Created   time.Time       `json:"created"`            // when the snapshot was taken
	Group     ID              `json:"group"`              // shared by backups of one moment
	GroupSize int             `json:"group_size"`         // the number of backups in a complete group
	Metadata  json.RawMessage `json:"metadata,omitempty"` // at most MaxMetadata bytes
}

// Stats describes the data of a backup, in bytes.
type Stats struct {
	Data     int64 `json:"data"`     // in blocks that are not zero
	Read     int64 `json:"read"`     // from the device
	Uploaded int64 `json:"uploaded"` // to the store
}

// Backup is a complete backup of one device.
type Backup struct {
	Description
	ID       ID
	Sequence uint64 // orders the backups of a volume name, regardless of clocks
	Size     int64
	Stats    Stats
	Stored   time.Time // when the manifest was written, by the store's clock; Create leaves it zero
	Err      error     // set if the manifest is damaged, which leaves only ID, Sequence and Stored valid

	series ID
	tree   ref
	avoids ID
}

func (b *Backup) name() name { return name{b.series, b.Sequence, b.ID} }

func (b *Backup) key() string { return backupsDir + b.name().String() }

// manifest is the stored form of a Backup.
type manifest struct {
	Description
	Size   int64 `json:"size"`
	Stats  Stats `json:"stats"`
	Tree   ref   `json:"tree"`
	Avoids ID    `json:"avoids"` // the fingerprint of the damaged packs that the tree does not use
}

func (m manifest) backup(n name) *Backup {
	return &Backup{Description: m.Description, ID: n.id, Sequence: n.sequence, Size: m.Size, Stats: m.Stats,
		series: n.series, tree: m.Tree, avoids: m.Avoids}
}

// pin keeps data from being pruned.
type pin struct {
	Trees   []ref `json:"trees,omitempty"`   // everything that these trees reference
	Uploads []ID  `json:"uploads,omitempty"` // every pack that these backups have written
}

func (r *Repository) sealJSON(key string, v any) ([]byte, error) {
	data, err := json.Marshal(v)
	return r.keys.sealObject(key, data), err
}

func (r *Repository) putJSON(ctx context.Context, key string, v any) error {
	sealed, err := r.sealJSON(key, v)
	if err != nil {
		return err
	}
	return r.store.Put(ctx, key, sealed)
}

func (r *Repository) getJSON(ctx context.Context, key string, v any) error {
	sealed, err := r.store.Get(ctx, key)
	if err != nil && !errors.Is(err, objects.ErrSize) {
		return err
	}
	data, err := r.keys.openObject(key, sealed)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(data, v); err != nil {
		return damaged("%s is invalid: %v", key, err)
	}
	return nil
}

// load reads a manifest. It returns nil if the backup has been deleted, or is newer than a view of
// the past.
func (r *Repository) load(ctx context.Context, listed root) (*Backup, error) {
	var m manifest
	n := listed.name
	err := r.getJSON(ctx, backupsDir+n.String(), &m)
	if err == nil && (m.Size < 0 || m.Size > MaxVolumeSize) {
		err = damaged("backup %v has an invalid size", n.id)
	}
	if at := objects.AsOf(r.store); !at.IsZero() && listed.modified.After(at) { // only the manifest knows its date
		if errors.Is(err, ErrDamaged) || m.Created.After(at) {
			return nil, nil
		}
		listed.modified = m.Created
	}
	switch {
	case errors.Is(err, objects.ErrNotFound):
		return nil, nil
	case errors.Is(err, ErrDamaged):
		return &Backup{ID: n.id, Sequence: n.sequence, Stored: listed.modified, series: n.series, Err: err}, nil
	case err != nil:
		return nil, err
	}
	b := m.backup(n)
	b.Stored = listed.modified
	return b, nil
}

// loadAll reads the listed manifests, except those that have been deleted.
func (r *Repository) loadAll(ctx context.Context, listed []root) ([]*Backup, error) {
	all := make([]*Backup, len(listed))
	err := inParallel(ctx, parallelRequests, len(listed), func(ctx context.Context, i int) (err error) {
		all[i], err = r.load(ctx, listed[i])
		return err
	})
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(all, func(b *Backup) bool { return b == nil }), nil
}

// Backups yields the backups of a volume, newest first. It reads each manifest only when the caller
// needs it. An error is the last value.
func (r *Repository) Backups(ctx context.Context, volume string) iter.Seq2[*Backup, error] {
	return func(yield func(*Backup, error) bool) {
		for listed, err := range r.listSeries(ctx, backupsDir, r.keys.series(volume)) {
			var b *Backup
			if err == nil {
				b, err = r.load(ctx, listed)
			}
			if err != nil {
				yield(nil, err)
				return
			}
			if b == nil {
				continue
			}
			if b.Volume = volume; !yield(b, nil) {
				return
			}
		}
	}
}

// All returns every backup. Those of one volume are adjacent, newest first. A backup with a damaged
// manifest has a volume name only if that volume has another backup.
func (r *Repository) All(ctx context.Context) ([]*Backup, error) {
	listed, err := r.listRoots(ctx, backupsDir)
	if err != nil && !errors.Is(err, errNoEnd) { // that damage must not prevent a restore
		return nil, err
	}
	all, err := r.loadAll(ctx, listed)
	volumes := map[ID]string{}
	for _, b := range all {
		if b.Err == nil {
			volumes[b.series] = b.Volume
		}
	}
	for _, b := range all {
		b.Volume = volumes[b.series]
	}
	return all, err
}

// StoredSince returns the backups that were stored at a time or later. It reads no other manifest.
func (r *Repository) StoredSince(ctx context.Context, since time.Time) ([]*Backup, error) {
	listed, err := r.listRoots(ctx, backupsDir)
	if err != nil && !errors.Is(err, errNoEnd) {
		return nil, err
	}
	return r.loadAll(ctx, slices.DeleteFunc(listed, func(stored root) bool { return stored.modified.Before(since) }))
}

// Deleted returns the IDs of the deleted backups whose grace period no prune has ended yet. Of a
// backup that Delete removes, an earlier All or this call shows at least the ID.
func (r *Repository) Deleted(ctx context.Context) (ids []ID, _ error) {
	listed, err := r.listRoots(ctx, trashDir)
	if err != nil && !errors.Is(err, errNoEnd) {
		return nil, err
	}
	for _, pinned := range listed {
		if pinned.reason == reasonDeleted {
			ids = append(ids, pinned.id)
		}
	}
	return ids, nil
}

// Reasons for a pin in the trash.
const (
	reasonDeleted   = "deleted"
	reasonAbandoned = "abandoned"
)

// Delete deletes a backup. Its data stays until a prune after the grace period, so a restore that
// is running can finish.
func (r *Repository) Delete(ctx context.Context, b *Backup) error {
	var p pin
	if b.Err == nil {
		p.Trees = []ref{b.tree}
	}
	return r.moveToTrash(ctx, b.key(), b.name(), reasonDeleted, p)
}

// moveToTrash replaces a root with a pin. The pin's key is unique, so that its grace period cannot
// have begun at an earlier attempt.
func (r *Repository) moveToTrash(ctx context.Context, key string, n name, reason string, p pin) error {
	trash := fmt.Sprintf("%s%v-%s-%v", trashDir, n, reason, newID())
	sealed, err := r.sealJSON(trash, p)
	if err == nil {
		err = r.putUrgent(ctx, trash, sealed)
	}
	if err != nil {
		return err
	}
	return r.store.Delete(ctx, key)
}

// explainMissing distinguishes damage from the data of a deleted backup having been pruned.
func (r *Repository) explainMissing(ctx context.Context, b *Backup, err error) error {
	if errors.Is(err, ErrDamaged) {
		if found, probeErr := r.exists(ctx, b.key()); probeErr == nil && !found {
			return fmt.Errorf("%w: it was deleted, and its data has been pruned", ErrNoBackup)
		}
	}
	return err
}
