package backupops

// # Backups that are dated in the future
//
// A backup has the date of the cluster's clock. One with a date in the future would pass for the
// newest wherever dates decide.

import (
	"time"

	"pstorage/backup/repo"
	"pstorage/backup/retention"
)

func isInFuture(b *repo.Backup) bool { return time.Until(b.Created) > retention.MaxSkew }

// redate gives a backup the time at which it was stored, if both this host's clock and the store's
// contradict its date. Members of a group keep a common date. It returns the changed backups.
func redate(all []*repo.Backup) map[*repo.Backup]bool {
	redated, first := map[*repo.Backup]bool{}, map[repo.ID]time.Time{} // first is by group
	for _, b := range all {
		if isInFuture(b) && b.Created.Sub(b.Stored) > retention.MaxSkew {
			redated[b] = true
			if at, known := first[b.Group]; !known || b.Stored.Before(at) {
				first[b.Group] = b.Stored
			}
		}
	}
	for b := range redated {
		if b.Created = b.Stored; b.Group != (repo.ID{}) {
			b.Created = first[b.Group]
		}
		b.Created = b.Created.Truncate(time.Second).UTC()
	}
	return redated
}

func (p *RestoreAllPlan) warnOfWrongDates(all []*repo.Backup, redated map[*repo.Backup]bool) {
	var names []string
	for _, b := range all {
		if redated[b] || isInFuture(b) {
			names = append(names, b.Volume)
		}
	}
	if len(names) > 0 {
		p.warn("some backups of %s are dated in the future; check this host's clock, and that the newest data is restored", pathNames(names))
	}
}
