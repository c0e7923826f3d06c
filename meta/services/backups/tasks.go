package backups

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"pstorage/internal/catalog"
	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/monitoring/health"
)

// handoverTime is how long the error of an unfinished task is not reported. A host that cannot open
// the repository passes the task on to another.
const handoverTime = 30 * time.Second

// taskFailures reports the backup tasks that have failed or are overdue. The console and the REST
// API start such tasks, and their users may never ask for the outcome.
type taskFailures struct {
	current atomic.Pointer[taskSurvey]
	settled map[uint64]bool // failed tasks that later backups have made up for; used only by refresh
}

type taskSurvey struct {
	conditions []health.Condition
	used       map[string]bool // the repositories to which a task has backed up
}

// refresh renews the survey.
func (f *taskFailures) refresh(v *fsm.View, now time.Time) {
	type subject struct{ repository, volume string }
	out, settled, seen, q := &taskSurvey{used: map[string]bool{}}, map[uint64]bool{}, map[subject]bool{}, quoter{}
	for _, t := range v.Tasks(false) { // the newest first
		if t.Kind != fsm.TaskBackup || t.State == fsmpb.Task_CANCELED {
			continue
		}
		out.used[t.Repository] = out.used[t.Repository] || t.State == fsmpb.Task_SUCCEEDED
		age, of := now.Sub(time.Unix(cmp.Or(t.Finished, t.Created), 0)), subject{t.Repository, cmp.Or(string(t.Volume), t.Path)}
		c := health.Condition{Code: catalog.BackupTaskFailed, Kind: health.Volume, Object: cmp.Or(t.Path[1:], "/"),
			Advice: "fix the cause and repeat the backup. Otherwise this warning ends " + english.Duration(manualLifetime) + " after the failure"}
		switch finished := fsm.TaskFinished(t); {
		case !finished && t.Error != "" && age >= handoverTime:
			c.Advice = "the cluster keeps retrying. Fix the cause, or cancel the task"
		case !finished && age >= maxDelay:
			c.Code, c.What, c.Advice = catalog.BackupLate, fmt.Sprintf("{is|are} overdue for a backup by task %d", t.Id), ""
		case !finished || seen[of]:
			continue
		default:
			if seen[of] = true; t.State != fsmpb.Task_FAILED || !isRecentFailure(age) {
				continue
			}
			var gap *fsmpb.Node
			if !f.settled[t.Id] {
				gap = firstGap(v, t)
			}
			hasOwnCondition := func(m *fsmpb.ManualFailure) bool {
				return m.Repository == t.Repository && isRecentFailure(now.Sub(time.Unix(m.Time, 0)))
			}
			if settled[t.Id] = gap == nil; gap == nil || slices.ContainsFunc(fsm.ManualFailuresOf(gap.Backups), hasOwnCondition) {
				continue
			}
		}
		if c.What == "" {
			c.What = q.quote("{was|were} not backed up by a task", " to "+t.Repository+": "+fsm.BackupText(t.Error))
		}
		out.conditions = append(out.conditions, c)
	}
	f.settled = settled
	f.current.Store(out)
}

// firstGap returns a volume or directory that a failed task was to back up, and that has no later
// backup in the repository. It returns nil if there is none.
func firstGap(v *fsm.View, t *fsmpb.Task) (gap *fsmpb.Node) {
	root, schedules := t.Path, v.BackupSchedules()
	if len(t.Volume) > 0 {
		f := v.BackedUp(t.Volume)
		if f == nil {
			return nil
		}
		root = f.Path
	}
	covered := func(n *fsmpb.Node) bool {
		b := n.Backups
		return b.GetRepository() == t.Repository && b.Time >= t.Created ||
			slices.ContainsFunc(schedules, func(s *fsmpb.BackupSchedule) bool {
				return s.Repository == t.Repository && fsm.ScheduledBackupOf(n, s.Id).GetTime() >= t.Created
			})
	}
	var top *fsmpb.Node
	v.WalkTree(root, func(e fsm.TreeEntry) bool {
		switch top = cmp.Or(top, e.Node); {
		case v.ClosedByMirror(e.Node):
		case e.NeedsListing():
			if !covered(top) {
				gap = top
			}
		case !e.Node.Directory && !covered(e.Node):
			gap = e.Node
		}
		return gap == nil
	})
	return gap
}

func (f *taskFailures) hasUsed(repository string) bool {
	return cmp.Or(f.current.Load(), &taskSurvey{}).used[repository]
}

func (f *taskFailures) conditions(add func(health.Condition)) {
	for _, c := range cmp.Or(f.current.Load(), &taskSurvey{}).conditions {
		add(c)
	}
}
