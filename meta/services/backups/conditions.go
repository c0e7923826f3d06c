package backups

import (
	"github.com/prometheus/client_golang/prometheus"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/health"
)

// maxErrors is how many different errors the conditions of one schedule quote. Each is a line of
// the cluster's status.
const maxErrors = 3

// Conditions reports late, failed and damaged backups, as of the last survey. It is a
// health.Source.
func (s *Service) Conditions(v *fsm.View, add func(health.Condition)) {
	repositories := v.BackupRepositories()
	s.credentialConditions(repositories, add)
	for _, r := range repositories {
		if !r.AppendOnly && r.Pruning.GetError() != "" {
			add(health.Condition{Code: catalog.BackupPruneFailed, Kind: health.BackupRepository, Object: r.Name,
				What:   "{was|were} not pruned: " + r.Pruning.Error,
				Advice: `the cluster keeps retrying. If the credentials do not permit deletion, run "pstorage backup repo set ` + r.Name + ` --append-only"`})
		}
		if s.verifyJob(r) != nil {
			s.survey.Load().verificationConditions(r, add)
		}
		lockCondition(r, add)
	}
	for _, state := range s.survey.Load().schedules {
		if problem := state.problem(); problem != "" {
			add(health.Condition{Code: catalog.BackupSelection, Kind: health.BackupSchedule, Object: state.Name, What: problem})
		}
		state.conditions(add)
	}
	s.manual.conditions(add)
	s.tasks.conditions(add)
	s.unresumed.conditions(add)
}

// quoter appends errors to the texts of conditions, up to maxErrors different ones.
type quoter map[string]bool

func (q quoter) quote(text, detail string) string {
	if !q[detail] && len(q) >= maxErrors {
		return text
	}
	q[detail] = true
	return text + detail
}

// conditions reports the volumes of a schedule.
func (s *scheduleState) conditions(add func(health.Condition)) {
	q := quoter{}
	for _, m := range s.members {
		if m.GetError() != "" {
			add(health.Condition{Code: catalog.BackupFailed, Kind: health.Volume, Object: m.name,
				What:   q.quote("{was|were} not backed up by schedule "+s.Name, ": "+m.Error),
				Advice: `the cluster keeps retrying. After fixing the cause, retry at once with "pstorage backup schedule run ` + s.Name + `"`})
		}
		if m.GetDamage() != "" {
			add(health.Condition{Code: catalog.BackupDamaged, Kind: health.Volume, Object: m.name,
				What: "{has|have} no usable current backup in repository " + s.Repository + ": " + m.Damage})
		}
		if m.late {
			add(health.Condition{Code: catalog.BackupLate, Kind: health.Volume, Object: m.name, Since: m.since.Add(allowedDelay(s.BackupSchedule)),
				What: "{is|are} overdue for a backup by schedule " + s.Name})
		}
	}
}

var (
	volumesDesc = prometheus.NewDesc("pstorage_mds_backup_volumes",
		"Volumes of a backup schedule: all that it selects, and those that are due, late, failed or damaged.", []string{"schedule", "state"}, nil)
	oldestDesc = prometheus.NewDesc("pstorage_mds_backup_oldest_seconds",
		"Unix time of the oldest among the last backups of a schedule's volumes; 0 if a volume has none.", []string{"schedule"}, nil)
)

// Describe implements prometheus.Collector.
func (s *Service) Describe(ch chan<- *prometheus.Desc) {
	ch <- volumesDesc
	ch <- oldestDesc
}

// Collect implements prometheus.Collector.
func (s *Service) Collect(ch chan<- prometheus.Metric) {
	last := s.survey.Load()
	for _, state := range last.schedules {
		status := state.status(last.now)
		status.Damaged, status.VerifiedUnix = state.verification()
		for name, n := range map[string]uint64{"selected": status.Volumes, "due": status.Due, "late": status.Late, "failed": status.Failed,
			"damaged": status.Damaged} {
			ch <- prometheus.MustNewConstMetric(volumesDesc, prometheus.GaugeValue, float64(n), state.Name, name)
		}
		ch <- prometheus.MustNewConstMetric(oldestDesc, prometheus.GaugeValue, float64(status.OldestUnix), state.Name)
	}
}
