package schedule

import (
	"slices"
	"time"

	"pstorage/meta/fsm/fsmpb"
)

// kind is one line of a schedule. Its bit is part of the format (fsmpb.Snapshot.scheduled).
type kind struct {
	bit    uint32
	period time.Duration
	keep   func(*fsmpb.Schedule) uint32
}

// kinds: periods begin with the hour, the day and Monday, in UTC.
var kinds = []kind{
	{1, time.Hour, (*fsmpb.Schedule).GetHourly},
	{2, 24 * time.Hour, (*fsmpb.Schedule).GetDaily},
	{4, 7 * 24 * time.Hour, (*fsmpb.Schedule).GetWeekly},
}

// due returns, as bits, the kinds of which no snapshot was taken yet in the present period.
func due(s *fsmpb.Schedule, all []*fsmpb.Snapshot, now time.Time) (bits uint32) {
	for _, k := range kinds {
		begin := now.UTC().Truncate(k.period)
		there := k.keep(s) == 0
		for _, shot := range all {
			taken := time.Unix(shot.Created, 0)
			there = there || shot.Scheduled&k.bit != 0 && !taken.Before(begin) && taken.Before(begin.Add(k.period))
		}
		if !there {
			bits |= k.bit
		}
	}
	return bits
}

// expired returns the snapshots of a file, given oldest first, that the schedule does not keep any
// longer. It leaves out protected ones, and those that were not taken by a schedule. As when the
// whole schedule is removed, a snapshot stays if its longest period is no longer in the schedule.
func expired(s *fsmpb.Schedule, all []*fsmpb.Snapshot) (ids [][]byte) {
	left := map[uint32]uint32{}
	for _, k := range kinds {
		left[k.bit] = k.keep(s)
	}
	for i := len(all) - 1; i >= 0; i-- {
		shot, kept, managed := all[i], false, false
		for _, k := range kinds {
			if shot.Scheduled&k.bit == 0 {
				continue
			}
			if managed = k.keep(s) > 0; left[k.bit] > 0 {
				left[k.bit]--
				kept = true
			}
		}
		if managed && !kept && !shot.Protected {
			ids = append(ids, shot.Id)
		}
	}
	return ids
}

// Expiring returns the snapshots of a file, given oldest first, that a schedule deletes as soon as
// it has taken the one that is due.
func Expiring(s *fsmpb.Schedule, all []*fsmpb.Snapshot, now time.Time) (ids [][]byte) {
	return expired(s, append(slices.Clip(all), &fsmpb.Snapshot{Scheduled: due(s, all, now)}))
}

// freeName returns the name of a new snapshot. It has seconds only if the minute's name is in use,
// and is empty if both are.
func freeName(all []*fsmpb.Snapshot, now time.Time) string {
	for _, form := range []string{"scheduled-20060102-1504", "scheduled-20060102-150405"} {
		name := now.UTC().Format(form)
		if !slices.ContainsFunc(all, func(s *fsmpb.Snapshot) bool { return s.Name == name }) {
			return name
		}
	}
	return ""
}
