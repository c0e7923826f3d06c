package backupops

import (
	"context"
	"slices"
	"time"

	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/backup/retention"
)

// RetentionOptions say which backups a policy applies to. An empty field selects all.
type RetentionOptions struct {
	Policy   retention.Policy
	Schedule string   // name of the schedule that has made them
	Cluster  string   // name or ID of the cluster that they are from
	Volumes  []string // a name that ends with a slash stands for the volumes below that directory
}

// Inventory is all backups of a repository, with their views at the same indexes.
type Inventory struct {
	backups []*repo.Backup
	views   []views.Backup
}

// Inventory reads every manifest, which takes one request for each.
func (c Catalog) Inventory(ctx context.Context) (Inventory, error) {
	all, err := c.Repo.All(ctx)
	if err != nil {
		return Inventory{}, err
	}
	slices.SortFunc(all, compareBackups)
	return Inventory{all, views.Map(all, View)}, nil
}

// Expired returns the backups that a policy does not keep.
func (all Inventory) Expired(o RetentionOptions) []*repo.Backup {
	candidates := views.Map(all.views, func(v views.Backup) retention.Backup {
		return retention.Backup{Series: v.ClusterID + "/" + v.Volume, Group: v.Group, Sequence: v.Sequence, Created: v.Created, Exempt: !o.selects(v)}
	})
	expired := retention.Expired(o.Policy, candidates, time.Now())
	return views.Map(expired, func(i int) *repo.Backup { return all.backups[i] })
}

func (o RetentionOptions) selects(b views.Backup) bool {
	return b.ClusterID != "" && isFromCluster(b, o.Cluster) && (o.Schedule == "" || o.Schedule == b.Schedule) &&
		(len(o.Volumes) == 0 || isSelected(b.Volume, o.Volumes))
}
