package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"pstorage/meta/fsm/fsmpb"
)

// Limits of NBD exports.
const (
	maxExports = 4096
	// maxExportName is the longest name of an export, or of a host or client that it is for.
	maxExportName = 255
	// maxExportFor is how many hosts, or clients, one export can name.
	maxExportFor = 64
)

// export returns an NBD export, nil if there is none.
func (tx *txn) export(name string) *fsmpb.Export {
	e := &fsmpb.Export{}
	if name == "" || !tx.getMessage(tx.exports, []byte(name), e) {
		return nil
	}
	return e
}

// setExport creates or changes an export. The export names its volume by path: if the volume is
// removed and another one created there, the export serves the new one.
func (tx *txn) setExport(c *fsmpb.SetExport) (*fsmpb.Export, error) {
	e := c.Export
	if err := checkExport(e); err != nil {
		return nil, err
	}
	id, n, err := tx.find(e.Path)
	if err != nil {
		return nil, err
	}
	switch {
	case n.Directory:
		return nil, fmt.Errorf("%w export: %s is a directory", ErrInvalid, e.Path)
	case n.Target != "" && (e.Snapshot == "" || !tx.lunOn(id, n).GetKept()):
		return nil, fmt.Errorf("%w export: %s is a LUN, which only target %s can serve", ErrInvalid, e.Path, n.Target)
	}
	if err := tx.checkExportAddress(e); err != nil {
		return nil, err
	}
	have := tx.export(e.Name)
	if e.ByTenant {
		if err := cmp.Or(tenantMayChange(have), tx.tenantMayExport(e.Path)); err != nil {
			return nil, err
		}
	}
	if movesVolume(e) && !movesVolume(have) {
		if err := (resourceTable{tx}).claimVolume(e.Path, ExportResource+e.Name, "omit --address, or export a snapshot"); err != nil {
			return nil, err
		}
	}
	switch {
	case have != nil && (have.Path != e.Path || !sameSnapshotName(have, e)):
		return nil, fmt.Errorf("export %s (of %s): %w", e.Name, have.Path, ErrExists)
	case have != nil:
		e.Created = have.Created
	case len(keysWith(tx.exports, nil)) >= maxExports:
		return nil, fmt.Errorf("the maximum of %d exports has been reached: %w", maxExports, ErrInvalid)
	}
	tx.putMessage(tx.exports, []byte(e.Name), e)
	return e, nil
}

// sameSnapshotName reports whether two exports have the same snapshot, or snapshots of one name.
func sameSnapshotName(a, b *fsmpb.Export) bool {
	return a.Snapshot == b.Snapshot || cmp.Or(a.SnapshotName, a.Snapshot) == cmp.Or(b.SnapshotName, b.Snapshot)
}

// checkExportAddress brings an export's address into its stored form. Nothing else may have it.
func (tx *txn) checkExportAddress(e *fsmpb.Export) error {
	if e.Address == "" {
		return nil
	}
	kept, ip, err := portalAddress(e.Address)
	if err != nil {
		return err
	}
	if owner := (resourceTable{tx}).addressOwner(ip, ExportResource+e.Name); owner != "" {
		return fmt.Errorf("address %s belongs to %s: %w", ip, owner, ErrExists)
	}
	e.Address = kept
	return nil
}

func (tx *txn) deleteExport(c *fsmpb.DeleteExport) error {
	e := tx.export(c.Name)
	if e == nil {
		return fmt.Errorf("%s: %w", shorten(c.Name), ErrUnknownExport)
	}
	if err := tenantMayChange(e); err != nil && c.ByTenant {
		return err
	}
	tx.delete(tx.exports, []byte(c.Name))
	tx.delete(tx.resources, []byte(ExportResource+c.Name))
	return nil
}

func checkExport(e *fsmpb.Export) error {
	bad := !printable(e.GetName()) || strings.HasPrefix(e.GetName(), "/") || e.GetSnapshot() != "" && !printable(e.GetSnapshot())
	for _, list := range [][]string{e.GetHosts(), e.GetClients()} {
		bad = bad || len(list) > maxExportFor || slices.ContainsFunc(list, func(s string) bool { return !printable(s) })
	}
	if bad {
		return fmt.Errorf("export %q: names must be 1 to %d bytes of printable text, and at most %d hosts and clients can be listed: %w",
			shorten(e.GetName()), maxExportName, maxExportFor, ErrInvalid)
	}
	return nil
}

func printable(s string) bool {
	return s != "" && len(s) <= maxExportName && !strings.ContainsFunc(s, unicode.IsControl)
}

// Exports returns all NBD exports, by name.
func (v *View) Exports() (out []*fsmpb.Export) {
	for _, key := range keysWith(v.exports, nil) {
		if e := v.export(string(key)); e != nil {
			out = append(out, e)
		}
	}
	return out
}

// checkExports looks for invalid exports. Their volumes may have been removed.
func (v *View) checkExports() error {
	for _, key := range keysWith(v.exports, nil) {
		e := v.export(string(key))
		if e == nil || e.Name != string(key) || checkExport(e) != nil {
			return fmt.Errorf("invalid record of export %q: %w", key, ErrCorrupt)
		}
	}
	return nil
}
