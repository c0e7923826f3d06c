package backupops

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"strings"

	"pstorage/admin/views"
	"pstorage/backup/repo"
)

const (
	// latestBackup stands for the backup that has the most recent state of a volume.
	latestBackup = "latest"
	// minIDPrefix is the length of the shortest abbreviation of an ID.
	minIDPrefix = 4
	// ambiguityWindow is how many of a volume's newest backups are checked for a volume of the same
	// name in another cluster.
	ambiguityWindow = 32
)

// Catalog finds and reads the backups of a repository. It needs no cluster.
type Catalog struct {
	Repo     *repo.Repository
	Location string // for messages, without credentials
}

// String returns the location of the repository.
func (c Catalog) String() string { return c.Location }

// Backups lists the backups of some volumes, or of all, by volume and oldest first. A name that
// ends with a slash stands for the volumes below that directory.
func (c Catalog) Backups(ctx context.Context, volumes ...string) ([]views.Backup, error) {
	var all []*repo.Backup
	var err error
	if len(volumes) == 1 && !strings.HasSuffix(volumes[0], "/") {
		all, err = collect(c.Repo.Backups(ctx, strings.Trim(volumes[0], "/")))
	} else if all, err = c.Repo.All(ctx); len(volumes) > 0 {
		all = slices.DeleteFunc(all, func(b *repo.Backup) bool { return !isSelected(b.Volume, volumes) })
	}
	if err != nil {
		return nil, err
	}
	slices.SortFunc(all, compareBackups)
	return views.Map(all, View), nil
}

func collect(backups iter.Seq2[*repo.Backup, error]) (all []*repo.Backup, _ error) {
	for b, err := range backups {
		if err != nil {
			return nil, err
		}
		all = append(all, b)
	}
	return all, nil
}

// compareBackups orders backups by volume, and those of a volume as they were made.
func compareBackups(a, b *repo.Backup) int {
	return cmp.Or(strings.Compare(a.Volume, b.Volume), cmp.Compare(a.Sequence, b.Sequence), a.Created.Compare(b.Created), slices.Compare(a.ID[:], b.ID[:]))
}

// isSelected reports whether a volume is one of names, or below one that ends with a slash.
func isSelected(volume string, names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool {
		if strings.HasSuffix(name, "/") {
			return strings.HasPrefix(volume, strings.TrimLeft(name, "/"))
		}
		return volume == strings.TrimLeft(name, "/")
	})
}

// Find returns the backup with a name: VOLUME, VOLUME@latest, VOLUME@ID or @ID. The ID may be
// abbreviated. cluster restricts the search for the latest backup, and may be empty.
func (c Catalog) Find(ctx context.Context, name, cluster string) (*repo.Backup, error) {
	volume, id := name, latestBackup
	if at := strings.LastIndexByte(name, '@'); at >= 0 {
		volume, id = name[:at], strings.ToLower(name[at+1:])
	}
	switch volume = strings.Trim(volume, "/"); {
	case id == latestBackup && volume != "":
		return c.latest(ctx, volume, cluster)
	case len(id) < minIDPrefix || strings.Trim(id, "0123456789abcdef") != "":
		return nil, errorf(ErrInvalid, "invalid backup name %q: use VOLUME, VOLUME@latest or VOLUME@ID, with at least %d digits of the ID", name, minIDPrefix)
	}
	matches, err := c.withID(ctx, volume, id)
	switch {
	case err != nil:
		return nil, err
	case len(matches) == 0:
		return nil, errorf(ErrNotFound, "backup %s does not exist in %s (run %q to list the backups)", name, c, "pstorage backup list")
	case len(matches) > 1:
		return nil, errorf(ErrInvalid, "%s matches %d backups; specify more digits of the ID", name, len(matches))
	}
	return matches[0], nil
}

// withID returns the backups whose ID begins with a prefix. An empty volume stands for all.
func (c Catalog) withID(ctx context.Context, volume, prefix string) (matches []*repo.Backup, err error) {
	if volume == "" {
		matches, err = c.Repo.All(ctx)
		return slices.DeleteFunc(matches, func(b *repo.Backup) bool { return !strings.HasPrefix(b.ID.String(), prefix) }), err
	}
	for b, err := range c.Repo.Backups(ctx, volume) {
		if err != nil {
			return nil, err
		}
		if b.ID.String() == prefix {
			return []*repo.Backup{b}, nil
		}
		if strings.HasPrefix(b.ID.String(), prefix) {
			matches = append(matches, b)
		}
	}
	return matches, nil
}

// latest returns the backup of a volume that was made last, unless that one is of an older snapshot
// than another. It neither falls back to an earlier backup if the latest is damaged, nor chooses
// between unrelated volumes of different clusters.
func (c Catalog) latest(ctx context.Context, volume, cluster string) (latest *repo.Backup, _ error) {
	var seen []views.Backup
	settled := false // a backup has taken its own snapshot, so those before it have no newer data
	for b, err := range c.Repo.Backups(ctx, volume) {
		if err != nil {
			return nil, err
		}
		if b.Err != nil && latest == nil {
			return nil, errorf(ErrDamaged, "the latest backup of %s is damaged (%w); specify an earlier one as %s@ID", volume, b.Err, volume)
		}
		if view := View(b); b.Err == nil && isFromCluster(view, cluster) {
			if latest == nil || predates(latest, b) {
				latest = b
			}
			m, _ := MetadataOf(b) // without metadata, only the order of the backups counts
			seen, settled = append(seen, view), settled || !m.Existing
		}
		if settled && len(seen) >= ambiguityWindow {
			break
		}
	}
	switch {
	case latest == nil && cluster != "":
		return nil, errorf(ErrNotFound, "%s has no backup of %s from cluster %s", c, volume, cluster)
	case latest == nil:
		return nil, errorf(ErrNotFound, "%s has no backup of %s (run %q to list the backups)", c, volume, "pstorage backup list")
	case slices.ContainsFunc(seen, func(b views.Backup) bool {
		return b.ClusterID != seen[0].ClusterID && b.VolumeUUID != seen[0].VolumeUUID
	}):
		return nil, errorf(ErrInvalid, "several clusters have backed up a volume named %s: %s; specify the ID of a backup, or use --from-cluster",
			volume, strings.Join(clustersOf(seen), ", "))
	}
	return latest, nil
}

// isFromCluster reports whether a backup is from the cluster with a name or a prefix of an ID. The
// empty text matches all clusters.
func isFromCluster(b views.Backup, cluster string) bool {
	return cluster == "" || cluster == b.Cluster || len(cluster) >= minIDPrefix && strings.HasPrefix(b.ClusterID, cluster)
}

// clustersOf names the clusters that backups are from.
func clustersOf(backups []views.Backup) []string {
	names := map[string]string{}
	for _, b := range backups {
		if b.ClusterID != "" {
			names[b.ClusterID] = cmp.Or(b.Cluster, names[b.ClusterID])
		}
	}
	return views.Map(slices.Sorted(maps.Keys(names)), func(id string) string {
		if names[id] == "" {
			return views.Printable(views.ShortID(id))
		}
		return views.Printable(views.ShortID(id) + " (" + names[id] + ")")
	})
}

// FindReadable is Find for a backup whose data is needed.
func (c Catalog) FindReadable(ctx context.Context, name, cluster string) (*repo.Backup, error) {
	b, err := c.Find(ctx, name, cluster)
	if err != nil {
		return nil, err
	}
	if b.Err != nil {
		return nil, errorf(ErrDamaged, "cannot read backup %s: %w", name, b.Err)
	}
	if m, _ := MetadataOf(b); m.Disk != "" {
		return nil, errorf(ErrRefused, "backup %s has no data, because that LUN served the ploop disk %s; restore the files of the disk",
			Name(b), views.Printable(m.Disk))
	}
	return b, nil
}
