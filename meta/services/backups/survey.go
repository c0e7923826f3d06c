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

	directory fsm.TreeEntry // the selected path that the survey is visiting
	listed    bool          // it is a member
}

type memberID struct {
	schedule uint64
	uuid     string
}

// member is a volume that a schedule selects, or a directory with its files.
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
	for _, root := range fsm.Outermost(slices.Collect(maps.Keys(byPath))) {
		v.WalkTree(root, func(e fsm.TreeEntry) bool {
			for _, s := range covering(byPath, e.Path) {
				if m, selected := s.memberFor(v, e); selected {
					out.add(s, member{ScheduledBackup: fsm.ScheduledBackupOf(m.Node, s.Id), name: nameOf(m.Path, m.Node), uuid: v.UUIDOf(m)}, known)
				}
			}
			return true
		})
	}
	return out
}

// nameOf returns the name of a volume or directory in backups.
func nameOf(path string, n *fsmpb.Node) string {
	if n.Directory {
		return path[1:] + "/"
	}
	return path[1:]
}

// covering returns the schedules that name a path or a directory above it.
func covering(byPath map[string][]*scheduleState, entry string) (found []*scheduleState) {
	for p := entry; ; p = path.Dir(p) {
		for _, s := range byPath[p] {
			if !slices.Contains(found, s) {
				found = append(found, s)
			}
		}
		if p == path.Dir(p) {
			return found
		}
	}
}

// memberFor returns the member that an entry adds to the schedule, if any: the entry itself, or the
// selected directory that contains it. Entries must come in the order of fsm.View.WalkTree.
func (s *scheduleState) memberFor(v *fsm.View, e fsm.TreeEntry) (_ fsm.TreeEntry, selected bool) {
	n := e.Node
	if s.directory.Node == nil || !fsm.Within(e.Path, s.directory.Path) {
		s.directory, s.listed, e.Root = e, false, true
	}
	closed := v.ClosedByMirror(n) // no snapshot of it can be taken
	matches := s.selector.Matches(n.Labels)
	s.standby = s.standby || closed && matches
	withDirectory := s.directory.Node.Directory && len(s.Labels) == 0 && (e.NeedsListing() || e.BesideFiles && !e.Root)
	// A directory stays a member, so that its last listing never has files that are deleted now.
	withDirectory = withDirectory || e.Root && n.Directory && len(s.Labels) == 0 && fsm.ScheduledBackupOf(n, s.Id) != nil
	switch {
	case closed || !matches:
		return e, false
	case withDirectory:
		selected, s.listed = !s.listed, true
		return s.directory, selected
	}
	// An import must first complete, but a volume stays selected while it receives an increment.
	return e, !n.Directory && n.Size > 0 && (n.Incoming == nil || fsm.ScheduledBackupOf(n, s.Id) != nil)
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
