package backups

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/internal/catalog"
	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/monitoring/health"
)

// manualLifetime is how long a failed manual backup is reported. It covers a weekend. Nothing
// retries such a backup, so the condition must end even if the administrator has given it up.
const manualLifetime = 3 * day

func isRecentFailure(age time.Duration) bool { return age < manualLifetime && age >= -clockTolerance }

// manualFailures tracks the volumes whose manual backups have failed. It scans the namespace once
// in a leader's term, and afterwards looks up only the volumes that have had a failure.
type manualFailures struct {
	scan    sync.Once
	watched sync.Map // the time of a failure, by UUID; the volume's record decides whether it stands
	current atomic.Pointer[[]manualFailure]
}

type manualFailure struct {
	*fsmpb.ManualFailure
	volume string
}

func (m *manualFailures) watch(uuid []byte, failed time.Time) { m.watched.Store(string(uuid), failed) }

// refresh renews the list of failures.
func (m *manualFailures) refresh(v *fsm.View, now time.Time) {
	m.scan.Do(func() {
		v.WalkTree("/", func(e fsm.TreeEntry) bool {
			if f := e.Node.Backups.GetManual(); f != nil {
				m.watched.LoadOrStore(string(v.UUIDOf(e)), time.Unix(f.Time, 0))
			}
			return true
		})
	})
	var list []manualFailure
	for uuid, failed := range m.watched.Range {
		if !isRecentFailure(now.Sub(failed.(time.Time))) {
			m.watched.CompareAndDelete(uuid, failed)
		} else if f := v.BackedUp([]byte(uuid.(string))); f != nil {
			for _, failure := range fsm.ManualFailuresOf(f.Node.Backups) {
				if isRecentFailure(now.Sub(time.Unix(failure.Time, 0))) {
					list = append(list, manualFailure{failure, nameOf(f.Path, f.Node)})
				}
			}
		}
	}
	slices.SortStableFunc(list, func(a, b manualFailure) int { return strings.Compare(a.volume, b.volume) })
	m.current.Store(&list)
}

func (m *manualFailures) conditions(add func(health.Condition)) {
	list := m.current.Load()
	if list == nil {
		return
	}
	q := quoter{}
	for _, f := range *list {
		add(health.Condition{Code: catalog.BackupManualFailed, Kind: health.Volume, Object: f.volume, Since: time.Unix(f.Time, 0),
			What:   q.quote("{was|were} not backed up by backup create", " to "+f.Repository+": "+f.Error),
			Advice: "fix the cause and repeat the backup. Otherwise this warning ends " + english.Duration(manualLifetime) + " after the failure"})
	}
}
