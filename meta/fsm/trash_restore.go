package fsm

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"pstorage/meta/fsm/fsmpb"
)

// TrashGuardPrefix, with the ID of an entry, names the export that hides a restored volume from NBD
// clients. Part of the format.
const TrashGuardPrefix = "trash-guard-"

// restoration is a RestoreTrash that is being checked.
type restoration struct {
	*fsmpb.RestoreTrash
	file      uint64
	n         *fsmpb.Node
	path      string
	directory uint64        // the lowest one on the path that exists
	missing   []string      // the names of the directories below that
	target    *fsmpb.Target // not nil: it becomes a LUN of it again
	guard     *fsmpb.Export // not nil: it needs this export
	uuidTaken bool
}

// restoreTrash gives an entry a name again.
func (tx *txn) restoreTrash(c *fsmpb.RestoreTrash) (*File, error) {
	id, n, err := tx.trashed(c.Id)
	if err != nil {
		return nil, err
	}
	if c.Volume != nil {
		return tx.undoRollback(id, n, c.Volume)
	}
	r := &restoration{RestoreTrash: c, file: id, n: n, path: strings.TrimSuffix(cmp.Or(c.Path, tx.formerPath(n)), "/")}
	for _, check := range []func(*restoration) error{tx.checkDestination, tx.checkFreeUUID, tx.checkAccess, hostTable{tx}.checkRejoin} {
		if err := check(r); err != nil {
			return nil, err
		}
	}
	tx.restoreDirectories(r)
	tx.restoreNode(r)
	if r.guard != nil {
		tx.putMessage(tx.exports, []byte(r.guard.Name), r.guard)
	}
	return tx.file(id, n), nil
}

// nearestDirectory returns the lowest node above a path that exists, and the names between them.
func (tx *txn) nearestDirectory(to string) (id uint64, missing []string, err error) {
	parts, err := splitPath(to)
	if err != nil {
		return 0, nil, err
	}
	for id, missing = Root, parts[:max(len(parts)-1, 0)]; len(missing) > 0; missing = missing[1:] {
		below := number(tx.names.Get(nameKeyOf(id, missing[0])))
		if below == 0 {
			break
		}
		id = below
	}
	return id, missing, nil
}

func (tx *txn) checkDestination(r *restoration) (err error) {
	if r.directory, r.missing, err = tx.nearestDirectory(r.path); err != nil {
		return err
	}
	if err := tx.checkUnmaintained(r.directory); err != nil {
		return err
	}
	switch _, _, err := tx.find(r.path); {
	case err == nil:
		return fmt.Errorf("%s: %w", r.path, ErrExists)
	case !tx.node(r.directory).GetDirectory():
		return fmt.Errorf("%s is not a directory: %w", tx.pathOf(r.directory), ErrInvalid)
	case len(r.missing) > 0 && r.Path != "" && !r.Parents:
		return fmt.Errorf("directory %s does not exist; create it first: %w", path.Dir(r.path), ErrInvalid)
	}
	if tenant := r.newTenant(tx); tenant != 0 {
		return fmt.Errorf("%s was deleted with its directory, and the new directory %s may be %w by another tenant; specify the destination with --to",
			r.path, tx.pathOf(tenant), ErrInUse)
	}
	if err := tx.roomBelow(r.directory, 0, charged(r.n)); err != nil {
		return fmt.Errorf("%s: %w", r.path, err)
	}
	return nil
}

// checkFreeUUID fails if a new volume has the entry's UUID. A failback can reuse even a derived
// one.
func (tx *txn) checkFreeUUID(r *restoration) error {
	other := tx.byUUID(tx.ownUUID(r.file, r.n))
	if r.uuidTaken = other != nil; r.uuidTaken && !r.NewUuid {
		return fmt.Errorf("UUID %s %w: it belongs to a newer volume", snapshotName(other.UUID), ErrUUIDExists)
	}
	return nil
}

// restrictions returns the exports of the volume at a path, unless it is open to all NBD clients.
func (tx *txn) restrictions(path string) []*fsmpb.Export {
	exports := tx.exportsOf(path)
	if slices.ContainsFunc(exports, func(e *fsmpb.Export) bool { return len(e.Hosts)+len(e.Clients) == 0 && !e.ReadOnly }) {
		return nil
	}
	return exports
}

func (tx *txn) exportsOf(path string) []*fsmpb.Export {
	return slices.DeleteFunc((&View{tx}).Exports(), func(e *fsmpb.Export) bool { return e.Path != path || e.Snapshot != "" })
}

// checkAccess keeps a volume from becoming more accessible than it was. Front ends serve a volume
// to every NBD client unless it has an export or is a LUN.
func (tx *txn) checkAccess(r *restoration) error {
	t, present := r.n.Trash, tx.exportsOf(r.path)
	allowed, wasLUN := t.Exports, t.Target != ""
	id, volume := tx.rolledBackVolume(r.n)
	unlinked := volume.GetRemoved() && tx.level() >= formerStateLevel // it has passed its restrictions on
	if id != 0 && isLinked(volume) && !unlinked {                     // it may have been restricted since
		if now := tx.restrictions(tx.pathOf(id)); now != nil || volume.Target != "" {
			allowed, wasLUN = now, volume.Target != ""
		}
	}
	if len(allowed) == 0 && !wasLUN {
		return nil
	}
	for _, e := range present {
		if !slices.ContainsFunc(allowed, func(was *fsmpb.Export) bool { return allowsNoMore(e, was) }) {
			return fmt.Errorf("the name %s is %w by the NBD export %s, which allows more access than the volume had; "+
				"remove the export, or choose another name", r.path, ErrInUse, e.Name)
		}
	}
	if r.target = tx.formerTarget(r); r.target != nil || len(present) > 0 {
		return nil
	}
	r.guard = &fsmpb.Export{Name: TrashGuardPrefix + strconv.FormatUint(t.Id, 10), Path: r.path, ReadOnly: true, Clients: []string{r.Guard},
		Created: tx.command.GetMoment().GetUnix(), ByTenant: !wasLUN && !slices.ContainsFunc(allowed, isRestriction)}
	if tx.export(r.guard.Name) != nil || len(keysWith(tx.exports, nil)) >= maxExports {
		return fmt.Errorf("cannot add the export %s, which restricts access to %s; remove an export first: %w", r.guard.Name, r.path, ErrInvalid)
	}
	return checkExport(r.guard)
}

// allowsNoMore reports whether an export is as strict as another, and as safe from tenants.
func allowsNoMore(e, than *fsmpb.Export) bool {
	samePeers := slices.Equal(e.Hosts, than.Hosts) && slices.Equal(e.Clients, than.Clients)
	return samePeers && (e.ReadOnly || !than.ReadOnly) && (!e.ByTenant || than.ByTenant)
}

// formerTarget returns the target of a LUN that is restored to its place, if its number is free.
func (tx *txn) formerTarget(r *restoration) *fsmpb.Target {
	l := r.n.Trash.Lun
	if l == nil || r.path != volumePath(r.n.Trash.Target, l.Number) {
		return nil
	}
	if t := tx.target(r.n.Trash.Target); t != nil && mayRejoin(tx, r.n.Trash, t) && checkLun(t, l, r.n.Size) == nil {
		return t
	}
	return nil
}

// restoreDirectories creates the missing directories. They get the attributes, owners and modes of
// the deleted ones that were as far above the entry. On the original path they also get their
// numbers back, or a restore of backups would take them for a new tenant's directories.
func (tx *txn) restoreDirectories(r *restoration) {
	deleted, original := r.n.Trash.Directories, r.path == tx.formerPath(r.n)
	for i, name := range r.missing {
		d := &fsmpb.Node{Parent: r.directory, Name: name, Directory: true, Created: tx.command.GetMoment().GetUnix()}
		r.directory = 0
		if at := len(deleted) - len(r.missing) + i; at >= 0 {
			d.Own, d.Posix, r.directory = deleted[at].Own, deleted[at].Posix, deleted[at].Id
		}
		if !original || r.directory == 0 || tx.node(r.directory) != nil {
			r.directory = tx.count(lastNodeKey)
		}
		tx.putNode(r.directory, d)
		tx.put(tx.names, nameKeyOf(d.Parent, name), nodeKey(r.directory))
	}
}

func (tx *txn) restoreNode(r *restoration) {
	n, t, before := r.n, r.n.Trash, tx.policy(r.file, r.n)
	n.KeepsName = false
	n.Parent, n.Name, n.Trash, n.Own, n.Schedule, n.Attachments = r.directory, path.Base(r.path), nil, t.Own, t.Schedule, t.Attachments
	if r.uuidTaken {
		n.Creation, n.Backups = nil, nil
	}
	if r.target != nil {
		n.Target, n.Initiators = r.target.Name, tx.nobodyKnows()
		tx.insertLun(r.target, hostGroupTable{tx}.restored(t.Lun))
	}
	tx.putNode(r.file, n)
	tx.put(tx.names, nameKeyOf(n.Parent, n.Name), nodeKey(r.file))
	tx.recount(n.Parent, 0, charged(n))
	tx.moveRetired(r.file, n)
	LostChunks{tx}.expose(r.file)
	if now := tx.command.GetMoment().GetUnix(); now != 0 && IsFile(n) {
		tx.touch(n.Parent, now*1e9)
	}
	clear(tx.policies)
	if now := tx.policy(r.file, n); now.Norm != before.Norm || now.Min != before.Min {
		for _, file := range tx.statesOf(r.file) {
			tx.reweigh(file, before, now)
		}
	}
}

// CostOfRestore returns what restoring an entry to a path, which may be empty, adds to a tenant's
// usage. It fails if a tenant must not restore the entry there.
func (v *View) CostOfRestore(entry uint64, to string) (more Amounts, _ error) {
	id, n, err := v.trashed(entry)
	if err != nil {
		return more, nil // the command reports it
	}
	directory, missing, err := v.nearestDirectory(cmp.Or(to, v.formerPath(n)))
	if err != nil {
		return more, nil
	}
	if v.LostIOLimits(id, directory, n.Trash.Own) != nil {
		return more, ForbidTenant("cannot restore %s there, because it would lose the I/O limits of its directory; ask the administrator to restore it",
			v.formerPath(n)[1:])
	}
	var u TenantUsage
	if n.Schedule = n.Trash.Schedule; !v.outlivesTrash(id, n) || n.Schedule != nil {
		v.addLayers(&u, id, n, nil)
	}
	u.Used[TenantVolumes] = uint64(1 + len(missing))
	return u.Used, nil
}
