package fsm

import (
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"pstorage/meta/fsm/fsmpb"
)

// # What belongs to a directory besides its entries
//
// The REST API confines a token by comparing paths, so a directory must not inherit anything from
// an earlier one of the same path. Tombstones, tasks and confined tokens therefore follow their
// directory through renames. When it is deleted, its tokens are revoked, and its tombstones and
// tasks pass to its parent, whose tokens could see them already. None of these exist below
// level 12.

// vacate leaves nothing at the path of a directory that is about to be deleted.
func (tx *txn) vacate(id uint64, n *fsmpb.Node) {
	for _, tombstone := range tx.tombstonesIn(id) {
		t := tx.node(tombstone)
		t.Parent, t.Name = n.Parent, orphanName(n.Name, t.Name)
		tx.putNode(tombstone, t)
		tx.moveRetired(tombstone, t)
	}
	tx.vacateTrash(id, n)
	directory := tx.pathOf(id)
	taskTable{tx}.move(func(old string) (string, bool) {
		name, below := strings.CutPrefix(old, directory+"/")
		return path.Join(path.Dir(directory), orphanName(n.Name, name)), below
	})
	for _, hash := range keysWith(tx.apiTokens, nil) {
		if (apiTokenTable{tx}).get(hash).GetDirectory() == directory {
			tx.delete(tx.apiTokens, hash)
		}
	}
	if tx.level() >= identityLevel {
		dropAbandonedExports(tx, directory)
	}
}

// dropAbandonedExports deletes the exports that tenants have left below a deleted directory, unless
// a token still covers them. They would give a former tenant's clients the next tenant's volumes.
func dropAbandonedExports(tx *txn, directory string) {
	v := &View{tx}
	for _, e := range v.Exports() {
		covers := func(t *fsmpb.ApiToken) bool { return t.Directory != "" && Within(e.Path, t.Directory) }
		if e.ByTenant && Within(e.Path, directory) && !slices.ContainsFunc(v.APITokens(), covers) {
			tx.delete(tx.exports, []byte(e.Name))
		}
	}
}

// orphanName is the name in the parent for something that has outlived its directory. It says where
// that was, unless the name would be too long. Part of the format.
func orphanName(directory, name string) string {
	if long := directory + ":" + name; len(long) <= MaxName {
		return long
	}
	return name
}

// tombstonesIn returns the tombstones of a directory in ascending order, with the changes that this
// transaction has not stored yet.
func (tx *txn) tombstonesIn(directory uint64) []uint64 {
	return tx.aliasesIn(tombstoneAlias, directory)
}

func (tx *txn) aliasesIn(kind byte, directory uint64) []uint64 {
	prefix, values := aliasKey(kind, nodeKey(directory)), map[string]uint64{}
	for _, key := range keysWith(tx.index, []byte(prefix)) {
		values[string(key)] = number(tx.index.Get(key))
	}
	for key, change := range tx.delta.aliases {
		if strings.HasPrefix(key, prefix) {
			values[key] += change
		}
	}
	return slices.DeleteFunc(slices.Sorted(maps.Values(values)), func(id uint64) bool { return id == 0 })
}

// followDirectory updates the paths of tasks and tokens after the rename of a directory.
func (tx *txn) followDirectory(r *renaming) {
	taskTable{tx}.move(r.moved)
	for _, hash := range keysWith(tx.apiTokens, nil) {
		t := apiTokenTable{tx}.get(hash)
		if directory, moved := r.moved(t.GetDirectory()); moved {
			apiTokenTable{tx}.confine(t, directory, r.Now/int64(time.Millisecond))
			tx.putMessage(tx.apiTokens, hash, t)
		}
	}
}
