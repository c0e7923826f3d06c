package repo

import (
	"context"
	"crypto/sha256"
	"slices"
	"strings"
)

// packSet is a set of packs.
type packSet map[packID]bool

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
