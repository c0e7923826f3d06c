package repo

import (
	"context"
	"crypto/sha256"
	"errors"
	"slices"
	"strings"
)

// packSet is a set of packs.
type packSet map[packID]bool

func (s packSet) has(id packID) bool { return s[id] }

// fingerprint identifies the set's contents.
func (s packSet) fingerprint() ID {
	var names []string
	for id := range s {
		names = append(names, id.String())
	}
	slices.Sort(names)
	sum := sha256.Sum256([]byte(strings.Join(names, "\n")))
	return ID(sum[:])
}

func (p packID) damageKey() string { return damagedDir + p.String() }

// markDamaged keeps later backups from referencing a pack. The mark needs no authentication, since
// a forged one only causes blocks to be uploaded again.
func (r *Repository) markDamaged(ctx context.Context, id packID) error {
	return r.putOnce(ctx, id.damageKey(), []byte("damaged\n"))
}

// markCause marks the pack that an error is about, if any.
func (r *Repository) markCause(ctx context.Context, err error) error {
	if cause, found := errors.AsType[packError](err); found {
		return r.markDamaged(ctx, cause.pack)
	}
	return nil
}

// readFailed explains why a backup could not be read, and keeps later backups from inheriting the
// damage if the credentials allow it.
func (r *Repository) readFailed(ctx context.Context, b *Backup, err error) error {
	err = r.explainMissing(ctx, b, err)
	_ = r.markCause(ctx, err)
	return err
}

func (r *Repository) damagedPacks(ctx context.Context) (packSet, error) {
	marked := packSet{}
	for info, err := range r.store.List(ctx, damagedDir) {
		if err != nil {
			return nil, err
		}
		if id, ok := parsePackKey(info.Key); ok {
			marked[id] = true
		}
	}
	return marked, nil
}
