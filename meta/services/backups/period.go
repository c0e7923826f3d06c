package backups

import (
	"time"

	"pstorage/meta/fsm/fsmpb"
)

const (
	day = 24 * time.Hour
	// clockTolerance is how far in the future a recorded time may be. A later one comes from a wrong
	// clock, and must not suspend the backups until that date.
	clockTolerance = 10 * time.Minute
	// maxDelay is how long a backup may be due before it is late, unless its period is shorter.
	maxDelay = 12 * time.Hour
)

// period returns the period of a schedule that contains t. A schedule runs once in the shortest
// period for which it keeps backups. Periods begin with the hour, the day, Monday, or the first of
// the month in UTC, delayed by the schedule's start time.
func period(s *fsmpb.BackupSchedule, t time.Time) (begin, end time.Time) {
	offset := time.Duration(s.StartMinute) * time.Minute
	t = t.UTC().Add(-offset)
	var length time.Duration
	switch {
	case s.Hourly > 0:
		length = time.Hour
	case s.Daily > 0:
		length = day
	case s.Weekly > 0:
		length = 7 * day // the zero time is a Monday
	default:
		begin = time.Date(t.Year(), t.Month(), 1, 0, 0, 0, 0, time.UTC)
		return begin.Add(offset), begin.AddDate(0, 1, 0).Add(offset)
	}
	begin = t.Truncate(length).Add(offset)
	return begin, begin.Add(length)
}

// allowedDelay returns how long a backup of a schedule may be due before it is late.
func allowedDelay(s *fsmpb.BackupSchedule) time.Duration {
	if s.Hourly > 0 {
		return time.Hour
	}
	return maxDelay
}

// isDue reports whether a volume needs a backup. since is the beginning of the first period that
// lacks one. It is zero if the backup is due for another reason: the volume has none under its
// present name, its date is wrong, it is damaged, or an administrator has requested one.
func isDue(s *fsmpb.BackupSchedule, b *fsmpb.ScheduledBackup, volume string, now time.Time) (due bool, since time.Time) {
	last := time.Unix(b.GetTime(), 0)
	if b.GetPosition() == 0 || last.After(now.Add(clockTolerance)) {
		return true, time.Time{}
	}
	if _, end := period(s, last); !now.Before(end) {
		return true, end
	}
	return b.Volume != volume || b.Position < s.Requested || b.Error != "" || b.Damage != "", time.Time{}
}

// isCovered reports whether a volume has a backup in the present period.
func isCovered(s *fsmpb.BackupSchedule, b *fsmpb.ScheduledBackup, now time.Time) bool {
	last := time.Unix(b.GetTime(), 0)
	_, end := period(s, last)
	return b.GetPosition() != 0 && !last.After(now.Add(clockTolerance)) && now.Before(end)
}

// stepIsDue reports whether retention or a prune is needed, and has not run within an interval.
func stepIsDue(step *fsmpb.Pruning_Step, interval time.Duration, now time.Time) bool {
	age := now.Sub(time.Unix(step.GetTime(), 0))
	return step.GetRequested() > step.GetCompleted() && (age >= interval || age < -clockTolerance)
}
