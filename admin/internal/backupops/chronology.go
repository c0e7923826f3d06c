package backupops

// # Which backup had a name last
//
// Only sequence numbers are independent of clocks, and they order the backups of one name. All
// other evidence can mislead: a date if the cluster's clock was wrong, the store's time after a
// long backup or in a copy of the repository, and the ascending UUIDs of directories after a
// rename. If the evidence on the owner of a name conflicts, the plan fails.

import (
	"cmp"
	"slices"
	"time"

	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/backup/retention"
)

// longBackup is a duration that few backups exceed.
const longBackup = 24 * time.Hour

type groupMember struct {
	group repo.ID
	name  string
}

// chronology orders the backups of one cluster.
type chronology struct {
	members map[groupMember]*repo.Backup
	copied  bool  // the store's times are those of a copy, so they are no evidence
	doubt   error // about the first name whose owner is unknown
}

func newChronology(all []*repo.Backup, initialized time.Time) chronology {
	c := chronology{members: map[groupMember]*repo.Backup{}, copied: allPredate(all, initialized)}
	all = slices.SortedFunc(slices.Values(all), compareBackups)
	for i, b := range all {
		if b.Group != (repo.ID{}) {
			c.members[groupMember{b.Group, b.Volume}] = b
		}
		if i > 0 && all[i-1].Volume == b.Volume && all[i-1].Sequence < b.Sequence && b.Stored.Before(all[i-1].Stored) {
			c.copied = true
		}
	}
	return c
}

// allPredate reports whether all backups were made before the repository existed in its store. The
// date of an existing snapshot does not show when it was backed up.
func allPredate(all []*repo.Backup, initialized time.Time) (predate bool) {
	for _, b := range all {
		if m, _ := MetadataOf(b); m.Existing { // without metadata, the date counts
			continue
		}
		if predate = b.Created.Before(initialized.Truncate(time.Second)); !predate {
			break
		}
	}
	return predate
}

// bySequence also compares backups of different names, if the group of one has the other's name.
func (c *chronology) bySequence(a, b *repo.Backup) int {
	if a.Volume != b.Volume {
		if peer := c.members[groupMember{a.Group, b.Volume}]; peer != nil {
			a = peer
		} else if b = c.members[groupMember{b.Group, a.Volume}]; b == nil {
			return 0
		}
	}
	return cmp.Compare(a.Sequence, b.Sequence)
}

// compare is positive if a was made after b. hint is the order of their directories' UUIDs, or 0.
// If the result is not certain, it is the order of the dates.
func (c *chronology) compare(a, b *repo.Backup, hint int) (order int, certain bool) {
	if order := c.bySequence(a, b); order != 0 {
		return order, true
	}
	dates, stored := a.Created.Compare(b.Created), a.Stored.Compare(b.Stored)
	switch {
	case dates == 0:
		return hint, true
	case c.copied:
		return dates, hint != -dates
	case stored != -dates:
		return dates, true
	case stored > 0 && isMisdated(b, a, hint > 0), stored < 0 && isMisdated(a, b, hint < 0):
		return stored, true
	}
	return dates, false
}

// isMisdated reports whether the store is right about two backups of which the second has the
// earlier date. hinted says that the second has the younger directory.
func isMisdated(first, second *repo.Backup, hinted bool) bool {
	delay := func(b *repo.Backup) time.Duration { return b.Stored.Sub(b.Created) }
	m, _ := MetadataOf(second) // without metadata, only the times count
	wasAhead := delay(first) < -retention.MaxSkew && delay(second) >= -retention.MaxSkew
	wasBehind := hinted && delay(second) > longBackup && delay(first) <= longBackup
	return wasAhead || wasBehind || m.Existing && !m.Directory // that date is an older snapshot's
}

// order is compare for the decisions that give no name to another volume or directory.
func (c *chronology) order(a, b *repo.Backup) int {
	order, _ := c.compare(a, b, 0)
	return order
}

// decide is compare for two backups that claim a name. It records a doubt.
func (c *chronology) decide(name string, a, b *repo.Backup) int {
	order, certain := c.compare(a, b, 0)
	if !certain {
		c.cannotTell(name, a, b)
	}
	return order
}

func (c *chronology) cannotTell(name string, a, b *repo.Backup) {
	if c.doubt == nil {
		c.doubt = errorf(ErrInvalid, "cannot tell whether %s was last used by backup %s or %s, because their dates contradict the order in the "+
			"repository; restore each backup that you need as NAME@ID, or delete the obsolete ones and repeat the command",
			views.Printable(name), views.Printable(Name(a)), views.Printable(Name(b)))
	}
}
