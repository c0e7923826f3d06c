package backupops

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"pstorage/admin/views"
	"pstorage/backup/repo"
)

// Unusable is a backup with intact data that a restore would nevertheless fail on.
type Unusable struct {
	Backup  *repo.Backup
	Problem string
}

// Decode reads what a restore reads besides the data, with the same functions: the metadata of the
// intact backups, their listings, and the backups that those name. Unless everyListing is set, it
// reads only the newest listing of each directory and those of incomplete groups, so that the work
// does not grow with the retention.
func (c Catalog) Decode(ctx context.Context, intact []*repo.Backup, everyListing bool) (unusable []Unusable, _ error) {
	usable, groups, newest := byID(intact), groupsOf(intact), map[string]*repo.Backup{}
	for _, b := range intact {
		if id := volumeUUID(b); IsListing(b.Volume) && (newest[id] == nil || compareBackups(b, newest[id]) > 0) {
			newest[id] = b
		}
	}
	for _, b := range intact {
		m, err := MetadataOf(b)
		if m.Directory && (everyListing || newest[m.UUID] == b || len(groups[b.Group]) < b.GroupSize) {
			err = c.checkListing(ctx, b, usable)
		}
		switch {
		case isDamage(err):
			unusable = append(unusable, Unusable{b, views.Printable(fmt.Sprintf("backup %s cannot be restored: %v", Name(b), err))})
		case errors.Is(err, repo.ErrNoBackup), errors.Is(err, ErrRefused): // deleted meanwhile, or made by a later version
		case err != nil:
			return nil, err
		}
	}
	return unusable, nil
}

func (c Catalog) checkListing(ctx context.Context, b *repo.Backup, usable backupsByID) error {
	entries, err := c.readListing(ctx, b)
	if slices.ContainsFunc(entries, func(e Entry) bool {
		return e.Backup != (repo.ID{}) && usable.member(e.Backup, path.Join(pathOf(b.Volume), e.Path)) == nil
	}) {
		return errorf(ErrDamaged, "it lacks files, because their own backups are missing or damaged")
	}
	return err
}

// backupsByID has the backups with valid metadata.
type backupsByID map[repo.ID]*repo.Backup

func byID(all []*repo.Backup) backupsByID {
	usable := backupsByID{}
	for _, b := range all {
		if _, err := MetadataOf(b); err == nil {
			usable[b.ID] = b
		}
	}
	return usable
}

// member returns the backup that a listing names for a path, or nil.
func (all backupsByID) member(id repo.ID, at string) *repo.Backup {
	if b := all[id]; b != nil && b.Volume == at[1:] {
		return b
	}
	return nil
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
	unusable, err := c.Decode(ctx, slices.DeleteFunc(slices.Clone(all), func(b *repo.Backup) bool { return broken[b.ID] }), false)
	for _, u := range unusable {
		broken[u.Backup.ID] = true
	}
	return broken, err
}
