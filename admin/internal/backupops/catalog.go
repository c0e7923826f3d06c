package backupops

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"pstorage/admin/views"
	"pstorage/backup/repo"
)

const (
	// latestBackup stands for the backup that has the most recent state of a volume.
	latestBackup = "latest"
	hexDigits    = "0123456789abcdef"
	// minIDPrefix is the length of the shortest abbreviation of an ID.
	minIDPrefix = 4
	// ambiguityWindow is how many of a volume's newest backups are checked for another volume of the
	// same name.
	ambiguityWindow = 32
)

// Catalog finds and reads the backups of a repository. It needs no cluster.
type Catalog struct {
	Repo     *repo.Repository
	Location string // for messages, without credentials
	// Before, unless it is zero, hides the backups of that time and later from restores.
	Before time.Time
	// Destination is the ID of the cluster that a restore is for. It may be empty.
	Destination string
	// Warn receives the doubts about a chosen backup. If it is nil, they are errors.
	Warn func(string)
	// Remote makes messages name the fields of a REST request or a form, instead of flags.
	Remote bool
}

// String returns the location of the repository.
func (c Catalog) String() string { return c.Location }

// includes reports whether a restore may choose a backup.
func (c Catalog) includes(b *repo.Backup) bool {
	return c.Before.IsZero() || b.Created.Before(c.Before)
}

// Backups lists the backups of some volumes and directories, or of all, by name and oldest first.
func (c Catalog) Backups(ctx context.Context, names ...string) ([]views.Backup, error) {
	var all []*repo.Backup
	var err error
	if len(names) == 1 && !IsListing(names[0]) { // this reads only the manifests of that volume
		all, err = collect(c.Repo.Backups(ctx, strings.Trim(names[0], "/")))
	}
	if err == nil && len(all) == 0 {
		all, err = c.Repo.All(ctx)
		all = slices.DeleteFunc(all, func(b *repo.Backup) bool { return len(names) > 0 && !isAtOrBelow(b.Volume, names) })
	}
	if err != nil {
		return nil, err
	}
	slices.SortFunc(all, compareBackups)
	return views.Map(all, View), nil
}

func isAtOrBelow(volume string, names []string) bool {
	return isSelected(volume, names) || slices.ContainsFunc(names, func(name string) bool { return name != "" && isSelected(volume, []string{name + "/"}) })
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

// SplitName splits VOLUME@ID. The ID is empty if the name has none. An @ that no ID, UUID or
// "latest" follows is part of the volume's name.
func SplitName(name string) (volume, id string) {
	at := strings.LastIndexByte(name, '@')
	if id = strings.ToLower(name[at+1:]); at >= 0 && (id == latestBackup || IsIDPrefix(id) || isUUID(id)) {
		return name[:at], id
	}
	return name, ""
}

func isUUID(text string) bool { return strings.Contains(text, "-") && uuid.Validate(text) == nil }

func errInvalidName(name string) error {
	return errorf(ErrInvalid, "invalid backup name %q: use VOLUME, VOLUME@latest or VOLUME@ID, with at least %d digits of the ID", name, minIDPrefix)
}

// IsIDPrefix reports whether a text has the form of an ID, or of an abbreviation of one.
func IsIDPrefix(text string) bool {
	return len(text) >= minIDPrefix && strings.Trim(text, hexDigits) == ""
}

func isLatest(id string) bool { return id == "" || id == latestBackup }

// Find returns the backup with a name: VOLUME, VOLUME@latest, VOLUME@ID or @ID. The ID may be
// abbreviated. The UUID of a volume in its place selects the latest backup of that volume under any
// name. cluster restricts the search for the latest backup, and may be empty. The name of a
// directory finds its listing.
func (c Catalog) Find(ctx context.Context, name, cluster string) (*repo.Backup, error) {
	cluster, err := c.clusterID(ctx, cluster)
	if err != nil {
		return nil, err
	}
	given, id := SplitName(name)
	volume := strings.Trim(given, "/")
	if given == "" {
		return c.find(ctx, name, "", id, cluster)
	} else if volume == "" {
		return c.find(ctx, name, ListingName(""), id, cluster)
	}
	first, second := volume, ListingName(volume)
	if IsListing(given) {
		first, second = second, first
	}
	b, err := c.find(ctx, name, first, id, cluster)
	mayBeBoth := err == nil && id == "" && !IsListing(given)
	if !errors.Is(err, ErrNotFound) && !mayBeBoth {
		return b, err
	}
	other, otherErr := c.find(ctx, name, second, id, cluster)
	switch {
	case errors.Is(otherErr, ErrNotFound):
		return b, err
	case mayBeBoth:
		return nil, errorf(ErrInvalid, "%[1]s was both a volume and a directory; specify %[1]s@latest for the volume, or %[1]s/ for the directory",
			views.Printable(volume))
	}
	return other, otherErr
}

func (c Catalog) find(ctx context.Context, name, volume, id, cluster string) (*repo.Backup, error) {
	switch {
	case isLatest(id) && volume != "":
		return c.latest(ctx, volume, cluster, id == latestBackup)
	case isUUID(id):
		return c.latestOf(ctx, id, cluster)
	case !IsIDPrefix(id):
		return nil, errInvalidName(name)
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
// between unrelated volumes of different clusters. Unless anyVolume is set, it does not choose
// between volumes that have had the name in turn either.
func (c Catalog) latest(ctx context.Context, volume, cluster string, anyVolume bool) (latest *repo.Backup, _ error) {
	var seen []views.Backup
	settled := false // a backup has taken its own snapshot, so those before it have no newer data
	for b, err := range c.Repo.Backups(ctx, volume) {
		if err != nil {
			return nil, err
		}
		if b.Err != nil && latest == nil {
			return nil, errorf(ErrDamaged, "the latest backup of %s is damaged (%w); specify an earlier one as %s@ID", volume, b.Err, volume)
		}
		if view := View(b); b.Err == nil && isFromCluster(view, cluster) && c.includes(b) {
			if latest == nil || predates(latest, b) {
				latest = b
			}
			m, _ := MetadataOf(b) // without metadata, only the order of the backups counts
			seen, settled = append(seen, view), settled || !m.Existing
		}
		// A drill can have made any number of backups since the last one of the original.
		if settled && len(seen) >= ambiguityWindow && (cluster != "" || View(latest).ClusterID == c.Destination) {
			break
		}
	}
	recent := seen[:min(len(seen), ambiguityWindow)]
	switch {
	case latest == nil && !c.Before.IsZero():
		return nil, errorf(ErrNotFound, "%s has no backup of %s from before %s UTC", c, volume, c.Before.UTC().Format(time.DateTime))
	case latest == nil && cluster != "":
		return nil, errorf(ErrNotFound, "%s has no backup of %s from cluster %s", c, volume, cluster)
	case latest == nil:
		return nil, errorf(ErrNotFound, "%s has no backup of %s (run %q to list the backups)", c, volume, "pstorage backup list")
	case slices.ContainsFunc(recent, func(b views.Backup) bool {
		return b.ClusterID != seen[0].ClusterID && b.VolumeUUID != seen[0].VolumeUUID
	}):
		return nil, c.errSeveralClusters(volume, recent)
	}
	if err := c.checkCluster(latest, seen); err != nil || anyVolume {
		return latest, err
	}
	return latest, checkOneVolume(latest, recent)
}

// checkOneVolume fails if the backups of a name, newest first, are of several volumes. A file is
// whatever has its path, and a volume that was restored under the name continues the original.
func checkOneVolume(latest *repo.Backup, seen []views.Backup) error {
	m, _ := MetadataOf(latest) // without metadata, only the name counts
	if m.IsFile || m.UUID == "" {
		return nil
	}
	originals := map[string]string{} // the first volume of each line of restores, by backup ID and by UUID
	for _, b := range slices.Backward(seen) {
		if b.VolumeUUID != "" {
			original := cmp.Or(originals[b.VolumeUUID], originals[b.Labels[views.RestoredLabel]], b.VolumeUUID)
			originals[b.ID], originals[b.VolumeUUID] = original, original
		}
	}
	var choices []string
	listed := map[string]bool{"": true}
	for _, b := range seen {
		if !listed[originals[b.ID]] {
			listed[originals[b.ID]] = true
			choices = append(choices, b.At()+" of "+b.Created.Format(time.DateTime)+" UTC")
		}
	}
	if len(choices) < 2 {
		return nil
	}
	return errorf(ErrInvalid, "the name %s was reused, so it has the backups of %d different volumes; specify the last one of the volume that you mean: %s",
		views.Printable(latest.Volume), len(choices), strings.Join(choices, ", "))
}

// latestOf returns the backup with the most recent state of the volume with a UUID.
func (c Catalog) latestOf(ctx context.Context, id, cluster string) (latest *repo.Backup, _ error) {
	all, err := c.Repo.All(ctx)
	if err != nil {
		return nil, err
	}
	redate(all)
	all = slices.DeleteFunc(all, func(b *repo.Backup) bool {
		return volumeUUID(b) != id || !isFromCluster(View(b), cluster) || !c.includes(b)
	})
	if len(all) == 0 {
		return nil, errorf(ErrNotFound, "%s has no backup of a volume with the UUID %s", c, id)
	}
	slices.SortStableFunc(all, func(a, b *repo.Backup) int { return compareByDate(b, a) })
	for _, b := range all {
		if latest == nil || predates(latest, b) {
			latest = b
		}
	}
	return latest, c.checkCluster(latest, views.Map(all, View))
}

// isFromCluster reports whether a backup is from the cluster with a name or a prefix of an ID. The
// empty text matches all clusters.
func isFromCluster(b views.Backup, cluster string) bool {
	return cluster == "" || cluster == b.Cluster || len(cluster) >= minIDPrefix && strings.HasPrefix(b.ClusterID, cluster)
}

// resolveCluster replaces the name of a cluster by its ID. A backup records the name only if its
// client was given one, so the name alone would select some of the cluster's backups.
func resolveCluster(all []views.Backup, cluster string) (string, error) {
	named := slices.DeleteFunc(slices.Clone(all), func(b views.Backup) bool { return cluster == "" || b.Cluster != cluster })
	switch clusters := clustersOf(named); len(clusters) {
	case 0:
		return cluster, nil
	case 1:
		return named[0].ClusterID, nil
	default:
		return "", errorf(ErrInvalid, "several clusters had the name %s: %s; select one by its ID", cluster, strings.Join(clusters, ", "))
	}
}

// clusterID is resolveCluster for the whole repository.
func (c Catalog) clusterID(ctx context.Context, cluster string) (string, error) {
	if isID := len(cluster) >= views.ShortIDLength && IsIDPrefix(cluster); isID || cluster == "" {
		return cluster, nil
	}
	all, err := c.Repo.All(ctx)
	if err != nil {
		return "", err
	}
	return resolveCluster(views.Map(all, View), cluster)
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
	if volume, _ := SplitName(name); errors.Is(err, ErrNotFound) && volume == name && strings.Contains(name, "@") {
		return nil, errInvalidName(name)
	} else if err != nil {
		return nil, err
	}
	if b.Err != nil {
		return nil, errorf(ErrDamaged, "cannot read backup %s: %w", name, b.Err)
	}
	if IsListing(b.Volume) {
		return nil, errorf(ErrInvalid, "backup %s is of a directory; restore it to a cluster, or name one of its files", Name(b))
	}
	if m, _ := MetadataOf(b); m.Disk != "" {
		return nil, errorf(ErrRefused, "backup %s has no data, because that LUN served the ploop disk %s; restore the files of the disk",
			Name(b), views.Printable(m.Disk))
	}
	if _, id := SplitName(name); isLatest(id) && c.Warn != nil {
		c.warnIfRenamed(ctx, b)
	}
	return b, nil
}
