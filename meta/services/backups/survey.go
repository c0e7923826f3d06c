package backups

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/snapshots"
)

// maxFailures bounds the failures in the status of a schedule.
const maxFailures = 20

// survey is the state of all schedules at one moment. It does not change once it is made.
type survey struct {
	now       time.Time
	position  uint64
	schedules []*scheduleState
	dueSince  map[memberID]time.Time // of the due volumes whose records do not tell
}

type scheduleState struct {
	*fsmpb.BackupSchedule
	selector fsm.Selector
	members  []member
	missing  []string // paths that do not exist
	standby  bool     // it has left out a volume that the peer of a mirror is responsible for
}

type memberID struct {
	schedule uint64
	uuid     string
}

// member is a volume that a schedule selects.
type member struct {
	*fsmpb.ScheduledBackup // nil if no job has reported
	name                   string
	uuid                   []byte
	due, late              bool
	since                  time.Time // if it is due
}

// newSurvey matches all volumes against the schedules in one pass. before may be nil.
func newSurvey(v *fsm.View, now time.Time, before *survey) *survey {
	out := &survey{now: now, position: v.Applied(), dueSince: map[memberID]time.Time{}}
	byPath := map[string][]*scheduleState{}
	for _, s := range v.BackupSchedules() {
		state := &scheduleState{BackupSchedule: s, selector: fsm.BackupSelector(s)}
		out.schedules = append(out.schedules, state)
		for _, p := range s.Paths {
			byPath[p] = append(byPath[p], state)
			if _, err := v.Lookup(p); err != nil {
				state.missing = append(state.missing, p[1:])
			}
		}
	}
	known := cmp.Or(before, &survey{}).dueSince
	for _, root := range outermost(byPath) {
		v.EachVolume(root, func(volume string, uuid []byte, n *fsmpb.Node) {
			for _, s := range selecting(byPath, volume, n) {
				if v.ClosedByMirror(n) { // no snapshot of it can be taken
					s.standby = true
					continue
				}
				out.add(s, member{ScheduledBackup: fsm.ScheduledBackupOf(n, s.Id), name: volume[1:], uuid: uuid}, known)
			}
		})
	}
	return out
}

// outermost returns the paths that are not below another one, sorted.
func outermost(byPath map[string][]*scheduleState) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(byPath)), func(p string) bool {
		for p != path.Dir(p) {
			if p = path.Dir(p); byPath[p] != nil {
				return true
			}
		}
		return false
	})
}

// selecting returns the schedules that select a volume. An import must first complete, but a
// volume that has had a backup stays selected while it receives an increment.
func selecting(byPath map[string][]*scheduleState, volume string, n *fsmpb.Node) (found []*scheduleState) {
	if n.Size == 0 { // an empty file of a mount, which backups skip
		return nil
	}
	for p := volume; ; p = path.Dir(p) {
		for _, s := range byPath[p] {
			if s.selector.Matches(n.Labels) && !slices.Contains(found, s) && (n.Incoming == nil || fsm.ScheduledBackupOf(n, s.Id) != nil) {
				found = append(found, s)
			}
		}
		if p == path.Dir(p) {
			return found
		}
	}
}

func (out *survey) add(s *scheduleState, m member, known map[memberID]time.Time) {
	m.due, m.since = isDue(s.BackupSchedule, m.ScheduledBackup, m.name, out.now)
	if m.due && m.since.IsZero() {
		id := memberID{s.Id, string(m.uuid)}
		m.since = cmp.Or(known[id], out.now)
		out.dueSince[id] = m.since
	}
	m.late = m.due && out.now.Sub(m.since) >= allowedDelay(s.BackupSchedule)
	s.members = append(s.members, m)
}

// oversized reports whether a group has more volumes than one snapshot can include.
func (s *scheduleState) oversized() bool { return s.Group && len(s.members) > snapshots.MaxFiles }

// problem describes what is wrong with a schedule's selection, as a predicate of the schedule.
func (s *scheduleState) problem() string {
	switch {
	case s.oversized():
		return fmt.Sprintf("{selects|select} %d volumes, but a group can have at most %d", len(s.members), snapshots.MaxFiles)
	case len(s.missing) > 0:
		return "{names|name} " + english.Names("path", s.missing[:min(len(s.missing), 3)], len(s.missing)) +
			english.Agree(len(s.missing), ", which no longer {exists|exist}")
	case len(s.members) == 0 && !s.standby:
		return "{selects|select} no volumes"
	}
	return ""
}

func (s *scheduleState) status(now time.Time) *metapb.BackupScheduleStatus {
	_, next := period(s.BackupSchedule, now)
	out := &metapb.BackupScheduleStatus{Schedule: scheduleOut(s.BackupSchedule), Volumes: uint64(len(s.members)), NextUnix: next.Unix()}
	if verb, rest, found := strings.Cut(s.problem(), "}"); found {
		out.Problem = english.Agree(1, verb+"}") + rest
	}
	for i, m := range s.members {
		out.Due += count(m.due)
		out.Late += count(m.late)
		out.Failed += count(m.GetError() != "")
		out.Requested += count(m.GetAttempted() < s.Requested && !s.oversized())
		if i == 0 || m.GetTime() < out.OldestUnix {
			out.OldestUnix = m.GetTime()
		}
		if m.GetError() != "" && len(out.Failures) < maxFailures {
			out.Failures = append(out.Failures, &metapb.BackupScheduleStatus_Failure{Volume: m.name, Error: m.Error})
		}
	}
	return out
}

func count(is bool) uint64 {
	if is {
		return 1
	}
	return 0
}
