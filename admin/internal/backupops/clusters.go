package backupops

// # Clusters that share volumes
//
// A restored volume keeps its UUID. Its backups can therefore come from the original cluster, from
// one that has replaced it, and from a drill. The repository cannot tell a replacement from a
// drill, so a choice between clusters is never silent.

import (
	"slices"
	"strings"

	"pstorage/admin/views"
	"pstorage/backup/repo"
)

// checkCluster fails or warns if the latest backup of a volume may be from the wrong cluster. all
// has the volume's backups, newest first.
func (c Catalog) checkCluster(latest *repo.Backup, all []views.Backup) error {
	from, clusters := View(latest).ClusterID, clustersOf(all)
	if len(clusters) < 2 || from == c.Destination {
		return nil
	}
	isOther := func(b views.Backup) bool { return b.ClusterID != "" && b.ClusterID != from }
	earlier := all[slices.IndexFunc(all, isOther):]
	alternate := slices.ContainsFunc(earlier, func(b views.Backup) bool { return b.ClusterID == from })
	hasOwn := c.Destination != "" && slices.ContainsFunc(all, func(b views.Backup) bool { return b.ClusterID == c.Destination })
	if alternate || hasOwn || c.Warn == nil {
		return c.errSeveralClusters(latest.Volume, all)
	}
	c.Warn("several clusters have backed up " + views.Printable(latest.Volume) + ": " + strings.Join(clusters, ", ") +
		"; the latest backup is from " + views.Printable(views.ShortID(from)) + ", and " + c.options().cluster + " selects another")
	return nil
}

func (c Catalog) errSeveralClusters(volume string, all []views.Backup) error {
	return errorf(ErrInvalid, "several clusters have backed up a volume named %s: %s; specify the ID of a backup, or use %s",
		views.Printable(volume), strings.Join(clustersOf(all), ", "), c.options().cluster)
}

// warnOfRelatedClusters reports what the clusters that share volumes with the chosen one would add
// to a plan: newer data, or volumes that were not backed up again after a recovery.
func (p *RestoreAllPlan) warnOfRelatedClusters(chosen, others []*repo.Backup) {
	last, names := map[string]*repo.Backup{}, map[string]bool{} // last is by UUID
	for _, b := range chosen {
		if id := volumeUUID(b); last[id] == nil || b.Created.After(last[id].Created) {
			last[id] = b
		}
		names[b.Volume] = true
	}
	related := map[string]bool{}
	for _, b := range others {
		v := View(b)
		related[v.ClusterID] = related[v.ClusterID] || v.VolumeUUID != "" && last[v.VolumeUUID] != nil
	}
	var newer, missing []string
	for _, b := range others {
		switch v := View(b); {
		case !related[v.ClusterID] || v.PartOf != "":
		case last[v.VolumeUUID] == nil && !names[b.Volume]:
			missing = append(missing, b.Volume)
		case last[v.VolumeUUID] != nil && b.Created.After(last[v.VolumeUUID].Created):
			newer = append(newer, b.Volume)
		}
	}
	if len(newer) > 0 {
		p.warn("another cluster has newer backups of %s; if it has replaced this one, select it with %s", pathNames(newer), p.options.cluster)
	}
	if len(missing) > 0 {
		p.warn("the restore leaves out %s, which only another cluster with the same volumes has backed up; select it with %s",
			pathNames(missing), p.options.cluster)
	}
}
