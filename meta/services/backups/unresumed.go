package backups

import (
	"slices"
	"sync/atomic"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

// The pause after a scan of the namespace is scanPace for each entry, and at most maxScanPause.
const (
	scanPace     = 10 * time.Millisecond
	maxScanPause = 10 * time.Minute
)

// unresumed tracks the volumes that a schedule backed up in the cluster that they come from, and
// that no schedule selects here.
type unresumed struct {
	current  atomic.Pointer[[]unresumedVolume]
	outdated atomic.Bool // a schedule has changed

	// Only the dispatcher's goroutine uses these.
	position uint64 // of the last scan
	scanned  time.Time
	pause    time.Duration
}

type unresumedVolume struct{ name, schedule string }

// refresh scans the namespace if the metadata has changed and the pause is over.
func (u *unresumed) refresh(v *fsm.View, now time.Time) {
	paused := now.Sub(u.scanned).Abs() < u.pause
	if !u.outdated.Swap(false) && (paused || v.Applied() == u.position) {
		return
	}
	var list []unresumedVolume
	schedules, entries := v.BackupSchedules(), 0
	v.WalkTree("/", func(e fsm.TreeEntry) bool {
		entries++
		original, labeled := e.Node.Labels[metapb.ScheduleLabel]
		if !labeled || e.Node.Incoming != nil || v.ClosedByMirror(e.Node) {
			return true
		}
		if !slices.ContainsFunc(schedules, func(s *fsmpb.BackupSchedule) bool { return covers(s, e) }) {
			list = append(list, unresumedVolume{nameOf(e.Path, e.Node), original})
		}
		return true
	})
	u.current.Store(&list)
	u.position, u.scanned, u.pause = v.Applied(), now, min(time.Duration(entries)*scanPace, maxScanPause)
}

// covers reports whether a schedule backs up an entry, by itself or with its directory.
func covers(s *fsmpb.BackupSchedule, e fsm.TreeEntry) bool {
	return slices.ContainsFunc(s.Paths, func(path string) bool { return fsm.Within(e.Path, path) }) && fsm.BackupSelector(s).Matches(e.Node.Labels)
}

func (u *unresumed) conditions(add func(health.Condition)) {
	list := u.current.Load()
	if list == nil {
		return
	}
	q := quoter{}
	for _, volume := range *list {
		add(health.Condition{Code: catalog.BackupNotResumed, Kind: health.Volume, Object: volume.name,
			What: q.quote("{has|have} no backup schedule after a restore or failover", "; the original schedule was "+volume.schedule),
			Advice: "resume the backups with backup repo add and backup schedule set. To dismiss this warning, run label VOLUME " +
				metapb.ScheduleLabel + "-"})
	}
}
