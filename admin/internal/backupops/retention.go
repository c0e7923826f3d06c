package backupops

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/backup/retention"
	"pstorage/meta/fsm"
)

// RetentionOptions say which backups a policy applies to. An empty field selects all.
type RetentionOptions struct {
	Policy   retention.Policy
	Schedule string   // name of the schedule that has made them
	Cluster  string   // name or ID of the cluster that they are from
	Volumes  []string // a name that ends with a slash stands for the volumes below that directory
	Owner    *Owner   // nil: any schedule with the name
}

// Owner identifies a schedule among those that have had its name.
type Owner struct {
	ID     uint64
	Legacy bool // it also owns the backups that record no ID
}

func (o *Owner) owns(m Metadata) bool {
	switch {
	case o == nil:
		return true
	case m.ScheduleID == 0:
		return o.Legacy
	}
	return m.ScheduleID == o.ID
}

func kindOf(m Metadata) retention.Kind {
	switch {
	case m.Schedule == "":
		return retention.Manual
	case m.Extra:
		return retention.Extra
	}
	return retention.Scheduled
}

// Inventory is all backups of a repository, with their views at the same indexes.
type Inventory struct {
	backups []*repo.Backup
	views   []views.Backup
	// unrestorable reads the trees of all backups, once. If it is nil, all are taken to be intact.
	unrestorable func() (map[repo.ID]bool, error)
}

// Inventory reads every manifest, which takes one request for each.
func (c Catalog) Inventory(ctx context.Context) (Inventory, error) {
	all, err := c.Repo.All(ctx)
	if err != nil {
		return Inventory{}, err
	}
	slices.SortFunc(all, compareBackups)
	return Inventory{all, views.Map(all, View), sync.OnceValues(func() (map[repo.ID]bool, error) { return c.unrestorable(ctx, all) })}, nil
}

// Expired returns the backups that a policy does not keep. A damaged backup takes the place of no
// intact one, so the policy is also applied without those.
func (all Inventory) Expired(o RetentionOptions) (_ []*repo.Backup, err error) {
	if o.Cluster, err = resolveCluster(all.views, o.Cluster); err != nil {
		return nil, err
	}
	expired := all.expired(o)
	if len(expired) == 0 || all.unrestorable == nil {
		return expired, nil
	}
	broken, err := all.unrestorable()
	if err != nil || len(broken) == 0 {
		return expired, err
	}
	intact := slices.DeleteFunc(slices.Clone(all.backups), func(b *repo.Backup) bool { return broken[b.ID] })
	dispensable := maps.Clone(broken)
	for _, b := range (Inventory{backups: intact, views: views.Map(intact, View)}).expired(o) {
		dispensable[b.ID] = true
	}
	return slices.DeleteFunc(expired, func(b *repo.Backup) bool { return !dispensable[b.ID] }), nil
}

// expired is Expired without regard to damage. The policy applies to each volume and
// directory by its UUID, and to a file by its path. The files of a directory stay with its listing.
func (all Inventory) expired(o RetentionOptions) []*repo.Backup {
	candidates := make([]retention.Backup, len(all.views))
	metadata, series := make([]Metadata, len(all.views)), map[string][]int{}
	for i, v := range all.views {
		metadata[i], _ = MetadataOf(all.backups[i]) // such a backup is exempt
		identity := "uuid " + v.VolumeUUID
		if metadata[i].IsFile || v.VolumeUUID == "" {
			identity = "path " + v.Volume
		}
		candidates[i] = retention.Backup{Series: v.ClusterID + " " + identity, Group: v.Group, GroupSize: v.GroupSize, Sequence: v.Sequence, Created: v.Created,
			Kind: kindOf(metadata[i]), Exempt: !o.selects(v) || !o.Owner.owns(metadata[i]), Dependent: v.PartOf != ""}
		series[candidates[i].Series] = append(series[candidates[i].Series], i)
	}
	for _, members := range series {
		all.orderAcrossNames(members, metadata, candidates)
	}
	all.markFiles(metadata, candidates)
	all.markHolders(candidates)
	expired := retention.Expired(o.Policy, candidates, time.Now())
	// A listing is deleted first, so that it never names a backup that is gone.
	slices.SortStableFunc(expired, func(i, j int) int { return strings.Compare(all.views[i].PartOf, all.views[j].PartOf) })
	return views.Map(expired, func(i int) *repo.Backup { return all.backups[i] })
}

// orderAcrossNames renumbers the backups of a renamed volume, since each name has its own sequence.
func (all Inventory) orderAcrossNames(members []int, metadata []Metadata, candidates []retention.Backup) {
	if all.views[members[0]].Volume == all.views[members[len(members)-1]].Volume {
		return
	}
	slices.SortStableFunc(members, func(i, j int) int {
		x, y := metadata[i], metadata[j]
		return cmp.Or(cmp.Compare(x.File, y.File), cmp.Compare(x.Layer, y.Layer), all.views[i].Created.Compare(all.views[j].Created))
	})
	for rank, i := range members {
		candidates[i].Sequence = uint64(rank)
	}
}

// markHolders ties each backup to the listing above it in its group, which may name it.
func (all Inventory) markHolders(candidates []retention.Backup) {
	listings := map[string][]int{} // by group
	for i, v := range all.views {
		if v.Directory {
			listings[v.Group] = append(listings[v.Group], i)
		}
	}
	for i, v := range all.views {
		for _, j := range listings[v.Group] {
			if i != j && fsm.Within(pathOf(v.Volume), pathOf(all.views[j].Volume)) {
				candidates[i].Holder = candidates[j].Series
			}
		}
	}
}

// markFiles protects the last backup of each file that was deleted or replaced, and the files of a
// backup of a directory that may still be running. A wrong date must not make that one look
// overtaken, so the store's clock has to agree.
func (all Inventory) markFiles(metadata []Metadata, candidates []retention.Backup) {
	type key struct{ cluster, name string }
	last, newest, listed := map[key]int{}, map[key]*repo.Backup{}, map[key]bool{}
	for i, v := range all.views {
		if listed[key{v.Group, v.Volume}] = true; isInFuture(all.backups[i]) {
			continue
		}
		if j, found := last[key{v.ClusterID, v.VolumeUUID}]; metadata[i].IsFile && (!found || !v.Created.Before(all.views[j].Created)) {
			last[key{v.ClusterID, v.VolumeUUID}] = i
		}
		if k := (key{v.ClusterID, v.Volume}); isAfter(all.backups[i], newest[k]) {
			newest[k] = all.backups[i]
		}
	}
	for _, i := range last {
		candidates[i].Final = true
	}
	for i, v := range all.views {
		overtaken := func(name string) bool {
			b := newest[key{v.ClusterID, name}]
			return b != nil && b.Created.Sub(v.Created) >= orphanAge && !b.Stored.Before(all.backups[i].Stored)
		}
		if v.PartOf != "" && !listed[key{v.Group, v.PartOf}] && !overtaken(v.PartOf) && !overtaken(v.Volume) {
			candidates[i].Exempt = true
		}
	}
}

func (o RetentionOptions) selects(b views.Backup) bool {
	return b.ClusterID != "" && isFromCluster(b, o.Cluster) && (o.Schedule == "" || o.Schedule == b.Schedule) &&
		(len(o.Volumes) == 0 || isSelected(b.Volume, o.Volumes))
}
