package backups

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
)

const (
	// recordedPageSize bounds a reply of ListRecordedBackups, in bytes.
	recordedPageSize = 2 << 20
	// previousLifetime is how long a replaced backup is certain to exist or to be in the
	// repository's trash. It is shorter than the default grace period of a prune.
	previousLifetime = 23 * time.Hour
)

// ListRecordedBackups returns the backups that the volumes' records expect in a repository. If the
// namespace changes between two pages, a volume can be left to the next verification.
func (s *Service) ListRecordedBackups(_ context.Context, in *metapb.ListRecordedBackupsRequest) (*metapb.ListRecordedBackupsReply, error) {
	out := &metapb.ListRecordedBackupsReply{}
	err := s.leader.View(func(v *fsm.View) error {
		if _, err := v.BackupRepository(in.Repository); err != nil {
			return err
		}
		c, skip, size := newRecordCollector(v, in.Repository), in.Skip, 0
		v.WalkTree("/", func(e fsm.TreeEntry) bool {
			for _, b := range c.backupsOf(e) {
				if skip > 0 {
					skip--
					continue
				}
				out.Backups, size = append(out.Backups, b), size+proto.Size(b)
			}
			out.More = size >= recordedPageSize
			return !out.More
		})
		return nil
	})
	return out, leader.Status(err)
}

// recordCollector converts the records of the entries that fsm.View.WalkTree visits.
type recordCollector struct {
	view       *fsm.View
	repository string
	now        time.Time
	members    map[memberID]bool            // of the repository's schedules
	above      map[uint64]recordedDirectory // by schedule: the last directory that was a member
}

type recordedDirectory struct {
	path     string
	position uint64
	backup   *metapb.RecordedBackup
}

func newRecordCollector(v *fsm.View, repository string) *recordCollector {
	c := &recordCollector{view: v, repository: repository, now: time.Now(), members: map[memberID]bool{}, above: map[uint64]recordedDirectory{}}
	for _, s := range newSurvey(v, c.now, nil).schedules {
		for _, m := range s.members {
			if s.Repository == repository {
				c.members[memberID{s.Id, string(m.uuid)}] = true
			}
		}
	}
	return c
}

// backupsOf returns an entry's last backup in each schedule that selects it, and its newest backup
// if that is another one.
func (c *recordCollector) backupsOf(e fsm.TreeEntry) (list []*metapb.RecordedBackup) {
	last := e.Node.Backups
	if last == nil {
		return nil
	}
	uuid, newest := c.view.UUIDOf(e), ""
	if last.Repository == c.repository {
		newest = last.Id
	}
	for _, s := range last.Scheduled {
		// Before level 13, only the newest backup had its ID recorded.
		b := &metapb.RecordedBackup{Uuid: uuid, Schedule: s.Schedule, Id: cmp.Or(s.Id, newest), Volume: s.Volume, TimeUnix: s.Time, First: s.First}
		if c.now.Sub(time.Unix(s.Time, 0)) < previousLifetime {
			b.Previous = s.Previous
		}
		if b.Id != "" && s.Position != 0 && c.selects(e, s, b) {
			list = append(list, b)
		}
	}
	if newest != "" && !slices.ContainsFunc(list, func(b *metapb.RecordedBackup) bool { return b.Id == newest }) {
		list = append(list, &metapb.RecordedBackup{Uuid: uuid, Id: newest, Volume: last.Volume, TimeUnix: last.Time})
	}
	return list
}

// selects reports whether an entry is a member of a schedule, or a file of a member's last backup.
// In the latter case it sets the directory of b.
func (c *recordCollector) selects(e fsm.TreeEntry, s *fsmpb.ScheduledBackup, b *metapb.RecordedBackup) bool {
	if c.members[memberID{s.Schedule, string(b.Uuid)}] {
		if e.Node.Directory {
			c.above[s.Schedule] = recordedDirectory{e.Path, s.Position, &metapb.RecordedBackup{Uuid: b.Uuid, Schedule: s.Schedule, Id: b.Id}}
		}
		return true
	}
	d := c.above[s.Schedule]
	b.Directory = d.backup
	return d.backup != nil && d.position == s.Position && fsm.Within(e.Path, d.path)
}
