package fsm

import (
	"path"
	"slices"
	"strings"

	"pstorage/meta/fsm/fsmpb"
)

// # Exports of tenants
//
// A restriction belongs to the administrator unless a tenant has set it. The state machine checks
// that with each change of an export, since a tenant could otherwise race the administrator.

// limitsAccess reports whether an export has an administrator's list of hosts or clients.
func limitsAccess(e *fsmpb.Export) bool {
	return !e.GetByTenant() && len(e.GetHosts())+len(e.GetClients()) > 0
}

// preventsWrites reports whether an administrator has exported a volume read-only.
func preventsWrites(e *fsmpb.Export) bool {
	return !e.GetByTenant() && e.GetReadOnly() && e.GetSnapshot() == ""
}

// isRestriction reports whether an administrator's export allows less than one without options.
func isRestriction(e *fsmpb.Export) bool { return limitsAccess(e) || preventsWrites(e) }

// tenantMayChange fails if a tenant must not replace or delete an export, which may be nil.
func tenantMayChange(e *fsmpb.Export) error {
	if isRestriction(e) || e.GetAddress() != "" {
		return ForbidTenant("export %s has restrictions that the administrator has set; ask the administrator to change it", e.Name)
	}
	return nil
}

// hasExport reports whether an export of the volume itself, which may have been deleted, matches.
func (tx *txn) hasExport(path string, matches func(*fsmpb.Export) bool) bool {
	return slices.ContainsFunc((&View{tx}).Exports(), func(e *fsmpb.Export) bool {
		ofVolume := e.Path == path || e.Path == strings.TrimSuffix(path, DeletedSuffix)
		return ofVolume && e.Snapshot == "" && matches(e)
	})
}

// tenantMayExport fails if another export of a volume or its snapshots would bypass a restriction.
func (tx *txn) tenantMayExport(path string) error {
	if tx.hasExport(path, isRestriction) {
		return ForbidTenant("cannot export %s, because the administrator has restricted its export; ask the administrator to change that", path[1:])
	}
	return nil
}

// CheckTenantCopy fails if a tenant must not give the data of a volume another name, which the
// restrictions of its exports would not cover. action describes the attempt.
func (v *View) CheckTenantCopy(path, action string) error {
	if v.hasExport(path, limitsAccess) {
		return ForbidTenant("cannot %s %s, because the administrator has restricted access to it; ask the administrator to do it", action, path[1:])
	}
	return nil
}

// CheckTenantRollback fails if a tenant must not replace the data of a volume.
func (v *View) CheckTenantRollback(path string) error {
	if v.hasExport(path, preventsWrites) {
		return ForbidTenant("cannot roll back %s, because the administrator has exported it read-only; ask the administrator to do it", path[1:])
	}
	return nil
}

// CheckTenantRename fails if a tenant must not give a volume a name in a directory. Exports name
// their volumes by path, so they outlive them and apply to the next volume with that name.
func (v *View) CheckTenantRename(f *File, directory uint64, name string) error {
	to := path.Join(v.pathOf(directory), name)
	if slices.Contains(v.restrictedTombstones(directory), to) { // the volume's exports would serve their snapshots
		return ForbidTenant("cannot rename %s to %s, because that is the name of a deleted volume with a restricted export; "+
			"choose another name", f.Path[1:], to[1:])
	}
	if to == f.Path || !v.hasExport(f.Path, isRestriction) {
		return nil
	}
	if slices.ContainsFunc(v.Exports(), func(e *fsmpb.Export) bool { return e.Path == to }) {
		return ForbidTenant("cannot rename %s to %s, because an export of that name would bypass the administrator's restrictions; "+
			"choose another name", f.Path[1:], to[1:])
	}
	if slices.Contains(v.restrictedTombstones(f.Node.Parent), f.Path+DeletedSuffix) { // the export would follow the rename
		return ForbidTenant("cannot rename %s, because its export also restricts the snapshots of a deleted volume; "+
			"ask the administrator to rename it", f.Path[1:])
	}
	return nil
}

// CheckTenantVacate fails if a tenant must not delete a directory, which renames its tombstones.
func (v *View) CheckTenantVacate(directory *File) error {
	if len(v.restrictedTombstones(directory.ID)) > 0 {
		return ForbidTenant("cannot delete directory %s, because it has snapshots of a deleted volume with a restricted export; "+
			"delete them first, or ask the administrator", directory.Path[1:])
	}
	return nil
}

// restrictedTombstones returns the paths of the deleted volumes in a directory whose kept snapshots
// an export restricts.
func (tx *txn) restrictedTombstones(directory uint64) (paths []string) {
	for _, id := range slices.Concat(tx.tombstonesIn(directory), tx.aliasesIn(trashAlias, directory)) {
		kept := slices.DeleteFunc(seen(tx.volumeSnapshots(id)), tx.isTrashed)
		if at := tx.pathOf(id); len(kept) > 0 && tx.hasExport(at, limitsAccess) {
			paths = append(paths, at)
		}
	}
	return paths
}

// dropTenantExports deletes the exports that tenants have left at a name to which a restricted
// volume moves. CheckTenantRename does not cover an administrator's rename, or a race between two
// nested tenants. Only tenantLevel has such exports.
func (tx *txn) dropTenantExports(r *renaming) {
	if r.How == renameExchange { // the exports follow both volumes
		return
	}
	for _, e := range (&View{tx}).Exports() {
		if from, arrives := movedPath(e.Path, r.to, r.from); arrives && e.ByTenant && tx.hasExport(from, isRestriction) {
			tx.delete(tx.exports, []byte(e.Name))
		}
	}
}
