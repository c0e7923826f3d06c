package backupops

import (
	"context"
	"errors"
	"slices"

	"pstorage/backup/repo"
)

// IncompleteListings returns those among the intact backups that are of a directory, and name a
// file or volume whose own backup is missing or damaged.
func (c Catalog) IncompleteListings(ctx context.Context, intact []*repo.Backup) (incomplete []*repo.Backup, _ error) {
	usable, members := map[repo.ID]bool{{}: true}, map[repo.ID]int{}
	for _, b := range intact {
		usable[b.ID] = true
		members[b.Group]++
	}
	for _, b := range intact {
		if !IsListing(b.Volume) || members[b.Group] >= b.GroupSize {
			continue
		}
		switch entries, err := c.readListing(ctx, b); {
		case errors.Is(err, repo.ErrNoBackup):
		case isDamage(err), err == nil && slices.ContainsFunc(entries, func(e Entry) bool { return !usable[e.Backup] }):
			incomplete = append(incomplete, b)
		case err != nil:
			return nil, err
		}
	}
	return incomplete, nil
}

func isDamage(err error) bool { return errors.Is(err, ErrDamaged) || errors.Is(err, repo.ErrDamaged) }

// unrestorable returns the backups that a restore would fail on, as far as the structure of the
// repository and earlier checks show.
func (c Catalog) unrestorable(ctx context.Context, all []*repo.Backup) (map[repo.ID]bool, error) {
	damaged, err := c.Repo.Affected(ctx, all)
	if err != nil {
		return nil, err
	}
	broken := map[repo.ID]bool{}
	for _, b := range damaged {
		broken[b.ID] = true
	}
	incomplete, err := c.IncompleteListings(ctx, slices.DeleteFunc(slices.Clone(all), func(b *repo.Backup) bool { return broken[b.ID] }))
	for _, b := range incomplete {
		broken[b.ID] = true
	}
	return broken, err
}
