package backupops

// # Access to restored volumes
//
// A restored volume must not be more accessible than the original:
//
//   - Front ends serve a volume to every NBD client unless it has an export or is a LUN. So the
//     volume gets a guard, an export that admits no client, before it is complete. The guard stays
//     until the recorded exports or the LUN replace it.
//   - Restrictions come from the most recent backup that records them, even if the data does not.
//   - Targets are created stopped. Backups contain no CHAP secrets, so a missing account gets a
//     random secret that nobody knows.
//   - A LUN keeps its serial number only together with its UUID, which is unique in a cluster.
//   - Existing targets and exports are never changed.

import (
	"context"
	"crypto/rand"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/meta/metapb"
)

func guardName(b *repo.Backup) string { return "restore-guard-" + b.ID.String() }

// guardOf returns the export that hides what a backup restores at a path from all NBD clients.
func guardOf(b *repo.Backup, at string) *metapb.Export {
	return &metapb.Export{Name: guardName(b), Path: at, ReadOnly: true, Clients: []string{"cert:" + rand.Text()}}
}

// restoreAccess replaces the guard of a restored volume with its LUN or its exports.
func (rec *Recovery) restoreAccess(ctx context.Context, b *repo.Backup, m Metadata) error {
	if m.Target != nil {
		return rec.restoreLUN(ctx, b, rec.p.Targets[m.Target.IQN], m.Disk)
	}
	existing, err := rec.to.NBDExports(ctx)
	if err != nil {
		return err
	}
	existing = slices.DeleteFunc(existing, func(e views.NBDExport) bool { return e.Of() != b.Volume })
	if len(existing) == 0 {
		rec.to.Warnf("%s was restored earlier and has no NBD export, so the access restrictions of the original do not apply", b.Volume)
	}
	if !slices.ContainsFunc(existing, func(e views.NBDExport) bool { return e.Name == guardName(b) }) {
		return nil // an earlier run has restored the exports, or was not asked to
	}
	exports := slices.DeleteFunc(slices.Clone(m.Exports), func(e ExportRecord) bool { return rec.p.Exports[e.Name] != b.Volume })
	if len(exports) == 0 {
		rec.inform("the exports of %s belong to newer volumes; to access it, remove the export %s", b.Volume, guardName(b))
		return nil
	}
	for _, e := range exports {
		if slices.ContainsFunc(existing, func(x views.NBDExport) bool { return x.Name == e.Name }) {
			continue
		}
		if err := rec.restoreExport(ctx, e, pathOf(b.Volume)); err != nil {
			return err
		}
	}
	return rec.to.RemoveExport(ctx, guardName(b))
}

func (rec *Recovery) restoreExport(ctx context.Context, e ExportRecord, at string) error {
	export := &metapb.Export{Name: e.Name, Path: at, Address: e.Address, ReadOnly: e.ReadOnly, Hosts: e.Hosts, Clients: e.Clients}
	err := rec.to.SetExport(ctx, "export "+views.Printable(e.Name), export)
	if err == nil && len(e.Hosts) > 0 {
		rec.inform("export %s is served only by %s; export it again if the hosts of this cluster have other names", e.Name, strings.Join(e.Hosts, ", "))
	}
	return err
}

func warnOfLostAccess(to Destination, name string) {
	to.Warnf("%s does not have the iSCSI target or NBD exports of the original, so their access restrictions do not apply", name)
}

// restoreFileExports restores the exports of a small file in a listing, such as the descriptor of a
// ploop disk. If one cannot be restored, a guard hides the file.
func (rec *Recovery) restoreFileExports(ctx context.Context, b *repo.Backup, at string, exports []ExportRecord) error {
	if rec.volumesOnly {
		warnOfLostAccess(rec.to, at[1:])
		return nil
	}
	existing, err := rec.to.NBDExports(ctx)
	for i := 0; i < len(exports) && err == nil; i++ {
		e := exports[i]
		switch taken := slices.IndexFunc(existing, func(x views.NBDExport) bool { return x.Name == e.Name }); {
		case taken >= 0 && existing[taken].Of() == at[1:]:
		case taken >= 0 || rec.p.Exports[e.Name] != "":
			guard := guardOf(b, at)
			guard.Name = fmt.Sprintf("%s-%08x", guard.Name, crc32.ChecksumIEEE([]byte(at)))
			rec.inform("the export %s of %s belongs to another volume; to access it, remove the export %s", e.Name, at[1:], guard.Name)
			err = rec.to.SetExport(ctx, "restrict access to "+views.Printable(at[1:]), guard)
		default:
			err = rec.restoreExport(ctx, e, at)
		}
	}
	return err
}

// inform sends a notice that contains text from the repository.
func (rec *Recovery) inform(format string, texts ...string) {
	rec.to.Infof(format, views.Map(texts, func(s string) any { return views.Printable(s) })...)
}

// restoreLUN adds a restored volume, or the ploop disk that it stood for, to its target.
func (rec *Recovery) restoreLUN(ctx context.Context, b *repo.Backup, t *TargetRecord, disk string) error {
	path := pathOf(b.Volume)
	i := slices.IndexFunc(t.LUNs, func(l LUNRecord) bool { return l.isOf(b) })
	if i < 0 {
		rec.inform("%s was no longer a LUN of %s at the last backup of that target; to access it, remove the export %s", b.Volume, t.IQN, guardName(b))
		return nil
	}
	if f, err := rec.to.Find(ctx, b.Volume, path); err == nil && f.GetTarget() != "" {
		return nil // an earlier run has added it
	}
	if _, tried := rec.targets[t.IQN]; !tried {
		rec.targets[t.IQN] = rec.restoreTarget(ctx, t)
	}
	if err := rec.targets[t.IQN]; err != nil {
		return err
	}
	l := t.LUNs[i]
	groups, err := rec.restoreGroups(ctx, t, l)
	if err != nil {
		return err
	}
	l.Groups = groups
	return rec.to.AddLUN(ctx, t.IQN, l, disk, guardName(b))
}

// restoreTarget creates a target, or checks that an existing one is restricted as recorded.
func (rec *Recovery) restoreTarget(ctx context.Context, t *TargetRecord) error {
	switch existing, err := rec.to.FindTarget(ctx, t.IQN); {
	case err != nil:
		return err
	case existing != nil && t.IsAtLeastAsOpenAs(existing):
		return nil
	case existing != nil:
		return errorf(ErrExists, "target %s already exists, and may admit initiators that the original did not; "+
			"stop it and give it the original's accounts and initiators, or delete it", existing.GetName())
	}
	for _, user := range []string{t.Account, t.Mutual} {
		if err := rec.restoreAccount(ctx, user); err != nil {
			return err
		}
	}
	err := rec.to.CreateTarget(ctx, t)
	if err == nil {
		rec.inform(`target %s is restored and stopped; check its addresses, then run "pstorage iscsi start -t %[1]s"`, t.IQN)
	}
	return err
}

func (rec *Recovery) restoreAccount(ctx context.Context, user string) error {
	if user == "" {
		return nil
	}
	existed, err := rec.to.CreateAccount(ctx, user, []byte(rand.Text()))
	switch {
	case err != nil:
	case !existed:
		rec.inform(`backups contain no CHAP passwords; set that of account %s with "pstorage iscsi account-set -u %[1]s"`, user)
	default:
		rec.inform("CHAP account %s already exists and keeps its password; check that it is meant for the restored target", user)
	}
	return err
}
