package fsm

import (
	"bytes"
	"crypto/sha256"
	"slices"

	"pstorage/meta/fsm/fsmpb"
)

// An entry of the trash knows its deleted directories and its target only by their names, which may
// since have gone to another customer.

// newTenant returns a tenant's directory that has replaced a deleted one on the default path of a
// restoration, or 0. An administrator may well have created a plain directory for the restore.
func (r *restoration) newTenant(tx *txn) uint64 {
	if r.Path != "" || len(r.n.Trash.Directories) == 0 || tx.level() < identityLevel {
		return 0
	}
	owners := NewOwners(&View{tx})
	if owner := owners.Of(r.directory); owner != owners.Of(r.n.Parent) {
		return owner
	}
	return 0
}

// noteDeletedTarget records who had access to a target in the entries of its LUNs.
func noteDeletedTarget(tx *txn, t *fsmpb.Target) {
	if tx.level() < identityLevel {
		return
	}
	for _, directory := range []string{targetFolder(t.Name), lunFolder, "/"} { // entries pass to the parent of a deleted directory
		id, _, err := tx.find(directory)
		if err != nil {
			continue
		}
		for _, file := range tx.aliasesIn(trashAlias, id) {
			if n := tx.node(file); n.Trash.Lun != nil && n.Trash.Target == t.Name && n.Trash.DeletedTarget == nil {
				n.Trash.DeletedTarget = &fsmpb.Target{Initiators: t.Initiators, Account: t.Account}
				n.Trash.DeletedSecret = secretDigest(tx, t)
				tx.putNode(file, n)
			}
		}
	}
}

// secretDigest changes whenever a target's account gets a password, even the same one.
func secretDigest(tx *txn, t *fsmpb.Target) []byte {
	if t.Account == "" {
		return nil
	}
	sum := sha256.Sum256(accountTable{tx}.get(t.Account).GetSealed())
	return sum[:]
}

// mayRejoin reports whether a target is the one that an entry was a LUN of, or admits nobody else.
func mayRejoin(tx *txn, entry *fsmpb.Trash, t *fsmpb.Target) bool {
	old := entry.DeletedTarget
	if old == nil {
		return true
	}
	isNew := func(initiator string) bool { return !slices.Contains(old.Initiators, initiator) }
	sameAccount := t.Account == old.Account && bytes.Equal(secretDigest(tx, t), entry.DeletedSecret)
	return sameAccount && (len(t.Initiators) == 0) == (len(old.Initiators) == 0) && !slices.ContainsFunc(t.Initiators, isNew)
}
