package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"pstorage/meta/fsm/fsmpb"
)

// ScheduledBackupOf returns the state of a volume in a schedule, or nil if no job has reported.
func ScheduledBackupOf(n *fsmpb.Node, schedule uint64) *fsmpb.ScheduledBackup {
	for _, b := range n.Backups.GetScheduled() {
		if b.Schedule == schedule {
			return b
		}
	}
	return nil
}

// BackupText shortens a worker's text to one line of limited length. Part of the format.
func BackupText(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(text[:min(len(text), maxBackupError)], ""))
}

// recordBackups stores the results of backups. It skips volumes that were deleted meanwhile.
func (table backupScheduleTable) recordBackups(c *fsmpb.RecordBackups) error {
	if len(c.Results) > MaxBackupResults || slices.ContainsFunc(c.Results, func(r *fsmpb.RecordBackups_Result) bool {
		return (r.Id == "") == (r.Error == "") || len(r.Id) > maxBackupID || len(r.Volume) > MaxPath
	}) {
		return fmt.Errorf("at most %d backups can be recorded at once, each with an ID or an error: %w", MaxBackupResults, ErrInvalid)
	}
	schedules := map[uint64]bool{}
	for _, s := range table.list() {
		schedules[s.Id] = true
	}
	for _, r := range c.Results {
		f := table.tx.backedUp(r.Uuid)
		if f == nil {
			continue
		}
		b := cmp.Or(f.Node.Backups, &fsmpb.VolumeBackups{})
		f.Node.Backups = b
		b.Scheduled = slices.DeleteFunc(b.Scheduled, func(s *fsmpb.ScheduledBackup) bool { return !schedules[s.Schedule] })
		if !schedules[c.Schedule] || table.recordScheduled(f.Node, c, r) {
			recordLast(b, c, r)
			repositoryTable(table).recordManual(b, c, r)
		}
		table.tx.putNode(f.ID, f.Node)
	}
	if schedules[c.Schedule] && slices.ContainsFunc(c.Results, func(r *fsmpb.RecordBackups_Result) bool { return r.Error == "" }) {
		repositoryTable(table).requestRetention(c.Repository, c.Present)
	}
	return nil
}

func (repositories repositoryTable) requestRetention(repository string, position uint64) {
	if r, err := repositories.get(repository); err == nil {
		step := pruningOf(r).Retention
		step.Requested = max(step.Requested, position)
		repositories.put(r)
	}
}

// pruningOf returns the state of pruning, which it adds to the repository if necessary.
func pruningOf(r *fsmpb.BackupRepository) *fsmpb.Pruning {
	r.Pruning = cmp.Or(r.Pruning, &fsmpb.Pruning{Retention: &fsmpb.Pruning_Step{}, Prune: &fsmpb.Pruning_Step{}})
	return r.Pruning
}

// recordScheduled updates a volume's state in a schedule. A job can run twice, so it returns false
// and changes nothing if a job that was planned no earlier has already succeeded.
func (table backupScheduleTable) recordScheduled(n *fsmpb.Node, c *fsmpb.RecordBackups, r *fsmpb.RecordBackups_Result) bool {
	s := ScheduledBackupOf(n, c.Schedule)
	if s == nil {
		s = &fsmpb.ScheduledBackup{Schedule: c.Schedule}
		n.Backups.Scheduled = append(n.Backups.Scheduled, s)
	}
	if c.Position <= s.Position {
		return false
	}
	s.Attempted, s.Error = max(s.Attempted, c.Position), BackupText(r.Error)
	if r.Error == "" && table.tx.level() >= verificationLevel {
		expectBackup(s, r.Id, c.Position)
	}
	if r.Error == "" {
		s.Position, s.Time, s.Volume = c.Position, c.Planned, r.Volume
	}
	return true
}

// recordLast updates a volume's newest backup. A backup of an older snapshot does not replace it,
// unless its date is in the future because a clock was wrong.
func recordLast(b *fsmpb.VolumeBackups, c *fsmpb.RecordBackups, r *fsmpb.RecordBackups_Result) {
	if r.Error != "" {
		b.Error, b.Failed = BackupText(r.Error), c.Now
		return
	}
	b.Error, b.Failed = "", 0
	if r.Time >= b.Time || b.Time > c.Now {
		if b.Repository != BackupText(c.Repository) {
			b.Verified, b.DataVerified = 0, 0
		}
		b.Id, b.Repository, b.Volume, b.Time, b.Damage = r.Id, BackupText(c.Repository), r.Volume, r.Time, ""
	}
}

func (repositories repositoryTable) recordPrune(c *fsmpb.RecordPrune) error {
	r, err := repositories.get(c.Repository)
	if err != nil {
		return err
	}
	if c.Verification != nil {
		return repositories.recordVerification(r, c)
	}
	p := pruningOf(r)
	p.Error = BackupText(c.Error)
	if c.Retained {
		p.Retention.Time, p.Retention.Completed = c.Now, max(p.Retention.Completed, c.Position)
	}
	if c.Deleted {
		p.Prune.Requested = max(p.Prune.Requested, c.Present)
	}
	if c.Pruned {
		p.Prune.Time = c.Now
	}
	if c.Pruned && !c.Unfinished {
		p.Prune.Completed = max(p.Prune.Completed, c.Position)
	}
	repositories.put(r)
	return nil
}
