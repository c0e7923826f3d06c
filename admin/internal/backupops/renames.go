package backupops

import (
	"context"
	"slices"
	"time"

	"pstorage/admin/views"
	"pstorage/backup/repo"
)

// warnIfRenamed warns if the volume of a backup has a newer one under another name.
func (c Catalog) warnIfRenamed(ctx context.Context, b *repo.Backup) {
	// The backup of an existing snapshot can be stored after backups with newer data.
	later, err := c.Repo.StoredSince(ctx, slices.MinFunc([]time.Time{b.Created, b.Stored}, time.Time.Compare))
	if err != nil { // the objects of other volumes must not prevent a restore
		c.Warn("cannot check for newer backups under another name: " + err.Error())
		return
	}
	for _, warning := range c.renameWarnings([]*repo.Backup{b}, later) {
		c.Warn(warning)
	}
}

// renameWarnings names each chosen volume that has a newer backup among others, under another name.
func (c Catalog) renameWarnings(chosen, others []*repo.Backup) (warnings []string) {
	if len(chosen) == 0 {
		return nil
	}
	cluster := View(chosen[0]).ClusterID // a restore uses the backups of one cluster
	latest := latestByUUID(slices.DeleteFunc(slices.Clone(others), func(b *repo.Backup) bool {
		v := View(b)
		return v.VolumeUUID == "" || v.ClusterID != cluster || !c.includes(b)
	}))
	for _, b := range chosen {
		if newer := latest[volumeUUID(b)]; newer != nil && newer.Volume != b.Volume && isNewer(newer, b) {
			warnings = append(warnings, views.Printable(b.Volume+" has a newer backup under another name: "+Name(newer)))
		}
	}
	return warnings
}
