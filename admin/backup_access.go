package admin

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
	"slices"
	"strings"

	"pstorage/admin/internal/backupops"
	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
)

func guardName(b *repo.Backup) string { return "restore-guard-" + b.ID.String() }

// setGuard hides the volume of a backup from all NBD clients.
func (c *Client) setGuard(ctx context.Context, b *repo.Backup) error {
	guard := &metapb.Export{Name: guardName(b), Path: NamespacePath(b.Volume), ReadOnly: true, Clients: []string{"cert:" + rand.Text()}}
	_, err := callMeta(ctx, c, metapb.MetaClient.SetExport, &metapb.SetExportRequest{Export: guard})
	return c.explainNBD("restrict access to "+b.Volume, err)
}

func (c *Client) removeGuard(ctx context.Context, b *repo.Backup) error {
	_, err := callMeta(ctx, c, metapb.MetaClient.DeleteExport, &metapb.DeleteExportRequest{Name: guardName(b)})
	if err = c.explainNBD("unexport "+guardName(b), err); CodeOf(err) == NotFound {
		return nil
	}
	return err
}

// restoreAccess replaces the guard of a restored volume with its LUN or its exports.
func (rec *recovery) restoreAccess(ctx context.Context, b *repo.Backup, m backupops.Metadata) error {
	if m.Target != nil {
		return rec.restoreLUN(ctx, b, rec.p.Targets[m.Target.IQN], m.Disk)
	}
	existing, err := rec.NBDExports(ctx)
	if err != nil {
		return err
	}
	existing = slices.DeleteFunc(existing, func(e views.NBDExport) bool { return e.Of() != b.Volume })
	if len(existing) == 0 {
		rec.notify(Warning, "%s was restored earlier and has no NBD export, so the access restrictions of the original do not apply", b.Volume)
	}
	if !slices.ContainsFunc(existing, func(e views.NBDExport) bool { return e.Name == guardName(b) }) {
		return nil // an earlier run has restored the exports, or was not asked to
	}
	exports := slices.DeleteFunc(slices.Clone(m.Exports), func(e backupops.ExportRecord) bool { return rec.p.Exports[e.Name] != b.Volume })
	if len(exports) == 0 {
		rec.inform("the exports of %s belong to newer volumes; to access it, remove the export %s", b.Volume, guardName(b))
		return nil
	}
	for _, e := range exports {
		if slices.ContainsFunc(existing, func(x views.NBDExport) bool { return x.Name == e.Name }) {
			continue
		}
		export := &metapb.Export{Name: e.Name, Path: NamespacePath(b.Volume), Address: e.Address, ReadOnly: e.ReadOnly, Hosts: e.Hosts, Clients: e.Clients}
		if _, err := callMeta(ctx, rec.Client, metapb.MetaClient.SetExport, &metapb.SetExportRequest{Export: export}); err != nil {
			return rec.explainNBD("export "+views.Printable(e.Name), err)
		}
		if len(e.Hosts) > 0 {
			rec.inform("export %s is served only by %s; export it again if the hosts of this cluster have other names", e.Name, strings.Join(e.Hosts, ", "))
		}
	}
	return rec.removeGuard(ctx, b)
}

// inform sends a notice that contains text from the repository.
func (rec *recovery) inform(format string, texts ...string) {
	rec.notify(Info, format, views.Map(texts, func(s string) any { return views.Printable(s) })...)
}

// restoreLUN adds a restored volume, or the ploop disk that it stood for, to its target.
func (rec *recovery) restoreLUN(ctx context.Context, b *repo.Backup, t *backupops.TargetRecord, disk string) error {
	path := NamespacePath(b.Volume)
	i := slices.IndexFunc(t.LUNs, func(l backupops.LUNRecord) bool { return l.Path == path })
	if i < 0 {
		rec.inform("%s was no longer a LUN of %s at the last backup of that target; to access it, remove the export %s", b.Volume, t.IQN, guardName(b))
		return nil
	}
	if f, err := rec.lookup(ctx, path); err == nil && f.GetTarget() != "" {
		return nil // an earlier run has added it
	}
	if _, tried := rec.targets[t.IQN]; !tried {
		rec.targets[t.IQN] = rec.restoreTarget(ctx, t)
	}
	if err := rec.targets[t.IQN]; err != nil {
		return err
	}
	l := t.LUNs[i]
	o := AddLUNOptions{Disk: disk, BlockSize: l.BlockSize, ReadOnly: l.ReadOnly}
	if disk == "" {
		o.Volume, o.replaces = path, guardName(b)
	}
	_, err := rec.AddLUN(ctx, t.IQN, l.Number, o)
	return err
}

// restoreTarget creates a target, or checks that an existing one is restricted as recorded.
func (rec *recovery) restoreTarget(ctx context.Context, t *backupops.TargetRecord) error {
	switch existing, _, err := rec.findTarget(ctx, "target", t.IQN, false); {
	case err == nil && t.IsAtLeastAsOpenAs(existing):
		return nil
	case err == nil:
		return Errorf(Exists, "target %s already exists, and may admit initiators that the original did not; "+
			"stop it and give it the original's accounts and initiators, or delete it", existing.GetName())
	case CodeOf(err) != NotFound:
		return err
	}
	for _, user := range []string{t.Account, t.Mutual} {
		if err := rec.restoreAccount(ctx, user); err != nil {
			return err
		}
	}
	_, err := rec.CreateTarget(ctx, t.IQN, CreateTargetOptions{Portals: t.Portals, Initiators: t.Initiators,
		Account: t.Account, Mutual: t.Mutual, Comment: t.Comment})
	if err == nil && len(t.Groups) > 0 {
		groups := views.Map(t.Groups, func(g backupops.GroupRecord) *targetpb.Group {
			return &targetpb.Group{Id: g.ID, State: g.State, Preferred: g.Preferred}
		})
		_, err = callTargets(ctx, rec.Client, "target "+t.IQN, targetpb.TargetsClient.SetTarget,
			&targetpb.SetTargetRequest{Name: t.IQN, Groups: &targetpb.GroupList{Groups: groups}})
	}
	if err == nil {
		rec.inform(`target %s is restored and stopped; check its addresses, then run "pstorage iscsi start -t %[1]s"`, t.IQN)
	}
	return err
}

func (rec *recovery) restoreAccount(ctx context.Context, user string) error {
	if user == "" {
		return nil
	}
	_, err := rec.PutCHAPAccount(ctx, user, []byte(rand.Text()), true)
	switch {
	case err == nil:
		rec.inform(`backups contain no CHAP passwords; set that of account %s with "pstorage iscsi account-set -u %[1]s"`, user)
	case CodeOf(err) == Exists:
		rec.inform("CHAP account %s already exists and keeps its password; check that it is meant for the restored target", user)
		return nil
	}
	return err
}
