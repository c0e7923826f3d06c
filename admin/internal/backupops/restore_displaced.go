package backupops

// # Volumes whose names were reused
//
// A name belongs to the volume that was backed up under it last. If that volume had another name
// before, the two may have exchanged names, and the other one may have been in use until the
// cluster was lost. The repository cannot distinguish that from a deletion, so a recovery restores
// it under a new name.

import (
	"context"
	"maps"
	"slices"

	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/internal/english"
)

// findReusedNames finds the last backups of the volumes and directories whose last name belongs to
// a newer one.
func (p *RestoreAllPlan) findReusedNames() {
	last := maps.Clone(p.latest)
	for _, b := range p.newest {
		delete(last, volumeUUID(b))
	}
	p.reused = slices.SortedFunc(maps.Values(last), compareBackups)
}

// addDisplaced chooses the volumes that have lost their names to renamed ones. It must be the last
// choice, because the other steps expect one backup for each name.
func (p *RestoreAllPlan) addDisplaced(all []*repo.Backup) {
	firstName, renamed, chosen := map[string]string{}, map[string]bool{}, map[string]bool{} // by UUID
	for _, b := range all {
		if id := volumeUUID(b); firstName[id] == "" {
			firstName[id] = b.Volume
		} else if firstName[id] != b.Volume {
			renamed[id] = true
		}
	}
	laterNames := p.laterNames(all)
	for _, b := range p.Chosen {
		chosen[volumeUUID(b)] = true
	}
	p.displaced = map[*repo.Backup]bool{}
	p.reused = slices.DeleteFunc(p.reused, func(b *repo.Backup) bool {
		m, _ := MetadataOf(b) // the plan has only backups with valid metadata
		hasData := m.UUID != "" && !m.Directory && m.Disk == ""
		mayBeInUse := renamed[volumeUUID(p.Last[b.Volume])] || laterNames[m.UUID] != ""
		if !hasData || chosen[m.UUID] || !mayBeInUse || slices.ContainsFunc(directoriesAbove(b), p.directories.isFormer) {
			return chosen[m.UUID]
		}
		p.Chosen, p.displaced[b] = append(p.Chosen, b), true
		p.warn("backup %s is restored as %s, because another volume has taken its name; rename it, or delete it if it is obsolete",
			Name(b), displacedName(b))
		return true
	})
	for _, b := range p.Chosen {
		if name := laterNames[volumeUUID(b)]; name != "" && name != b.Volume {
			p.warn("the volume of backup %s was later renamed to %s; rename it before its clients start", Name(b), name)
		}
	}
}

// laterNames returns, by UUID, the names that volumes got after their newest data was backed up.
// Only the backup of an older snapshot shows such a name.
func (p *RestoreAllPlan) laterNames(all []*repo.Backup) map[string]string {
	last, names := maps.Clone(p.latest), map[string]string{}
	for _, b := range all {
		m, _ := MetadataOf(b) // the plan has only backups with valid metadata
		if other := last[m.UUID]; other == nil || m.UUID == "" || !m.Existing || p.chronology.copied || !wasStoredBefore(other, b) {
			continue
		}
		if last[m.UUID], names[m.UUID] = b, b.Volume; b.Volume == p.latest[m.UUID].Volume {
			delete(names, m.UUID)
		}
	}
	return names
}

func displacedName(b *repo.Backup) string {
	return b.Volume + ".displaced-" + views.ShortID(b.ID.String())
}

func (p *RestoreAllPlan) warnOfReusedNames() {
	if names := views.Map(p.reused, Name); len(names) > 0 {
		p.warn("some names were reused, so the earlier data in %s is not restored; restore it separately with %s if you need it",
			english.Names("backup", names[:min(len(names), listedNames)], len(names)), p.options.to)
	}
}

// restoreDisplaced restores a volume without its LUN and exports, which may have passed on with the
// name. If it had any, its guard stays.
func (rec *Recovery) restoreDisplaced(ctx context.Context, b *repo.Backup, progress func(int64)) (existed bool, _ error) {
	run, err := rec.catalog.NewRestore(ctx, rec.to, b, displacedName(b), rec.overrides)
	if err != nil {
		return false, err
	}
	directories := rec.p.directories.current(directoriesAbove(b))
	if err := createDirectories(ctx, rec.to, directories, rec.overrides); err != nil {
		return false, err
	}
	for _, d := range directories {
		rec.quotas[d.Path] = d.Quota
	}
	run.guarded = run.m.Target != nil || len(run.m.Exports) > 0
	if existed, err = run.restore(ctx, progress); err == nil && run.guarded && !existed {
		rec.inform("%s gets no LUN or export; to access it, remove the export %s", run.Volume(), guardName(b))
	}
	return existed, err
}
