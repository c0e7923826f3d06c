package fsm

import (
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

// isRestriction reports whether an administrator's export allows less than one without options.
func isRestriction(e *fsmpb.Export) bool {
	preventsWrites := e.GetReadOnly() && e.GetSnapshot() == ""
	return limitsAccess(e) || !e.GetByTenant() && preventsWrites
}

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
