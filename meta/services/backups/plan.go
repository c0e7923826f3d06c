package backups

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/services/jobs"
)

// Kinds of jobs. Their specs are metapb.BackupJob, metapb.PruneJob and metapb.VerifyJob.
const (
	BackupJobs = "backup"
	PruneJobs  = "prune"
	VerifyJobs = "verify"
)

const retentionPace = time.Second

// dueBackups makes a new survey, which conditions and metrics then use too.
func (s *Service) dueBackups(v *fsm.View, now time.Time) []jobs.Job {
	current := newSurvey(v, now, s.survey.Load())
	s.survey.Store(current)
	s.manual.refresh(v, now)
	s.tasks.refresh(v, now)
	s.unresumed.refresh(v, now)
	return current.jobs()
}

// jobs returns a job for each due volume or group. The one with the oldest backup is first, so that
// every volume gets its turn even if a period is too short for all.
func (out *survey) jobs() (list []jobs.Job) {
	type work struct {
		schedule *scheduleState
		members  []member
		last     uint64
	}
	var due []work
	for _, s := range out.schedules {
		for i, m := range s.members {
			if m.due && !s.Group {
				due = append(due, work{s, s.members[i : i+1], m.GetPosition()})
			} else if m.due && !s.oversized() {
				due = append(due, work{s, s.members, m.GetPosition()})
				break
			}
		}
	}
	slices.SortStableFunc(due, func(a, b work) int { return cmp.Compare(a.last, b.last) })
	for _, w := range due {
		list = append(list, out.job(w.schedule, w.members))
	}
	return list
}

// job has the key SCHEDULE/ID/UUID, or SCHEDULE/ID/group.
func (out *survey) job(s *scheduleState, members []member) jobs.Job {
	spec := &metapb.BackupJob{Schedule: scheduleOut(s.BackupSchedule),
		Run: &metapb.BackupRun{Schedule: s.Id, Position: out.position, PlannedUnix: out.now.Unix()}}
	spec.Schedule.Paths, spec.Schedule.Labels = nil, nil
	for _, m := range members {
		spec.Volumes = append(spec.Volumes, &metapb.BackupOutcome{Uuid: m.uuid, Volume: m.name, Extra: isCovered(s.BackupSchedule, m.ScheduledBackup, out.now)})
	}
	key, subject := hex.EncodeToString(members[0].uuid), members[0].name
	if s.Group {
		key, subject = "group", english.Count(len(members), "volume")
	}
	j := jobs.Job{Key: fmt.Sprintf("%s/%d/%s", s.Name, s.Id, key), Title: fmt.Sprintf("backup of %s (schedule %s)", subject, s.Name),
		Spec: encode(spec), Pool: s.Repository}
	if s.Bandwidth > 0 { // the limit is for the schedule, not for each host
		j.Queue = s.Name
	}
	return j
}

// encode cannot fail, because all strings come from other messages and are valid UTF-8.
func encode(spec proto.Message) []byte {
	data, _ := proto.Marshal(spec)
	return data
}

// backupCanceled reports whether a job's schedule was removed or has another repository now.
func backupCanceled(v *fsm.View, key string) bool {
	name, rest, _ := strings.Cut(key, "/")
	s, err := v.BackupSchedule(name)
	return err != nil || !strings.HasPrefix(rest, strconv.FormatUint(s.Id, 10)+"/")
}

// pace returns the time between two jobs that read the description of every backup of a repository:
// retentionPace for each backup that its schedules keep, and at most a day.
func (out *survey) pace(repository string) time.Duration {
	kept := 0
	for _, s := range out.schedules {
		if s.Repository == repository {
			kept += len(s.members) * int(s.Hourly+s.Daily+s.Weekly+s.Monthly)
		}
	}
	return time.Duration(min(kept, int(day/retentionPace))) * retentionPace
}

// duePrunes returns a job for each repository that needs retention or a prune. Both read the
// description of every backup, so a prune runs at most once a day, and retention is paced.
func (s *Service) duePrunes(v *fsm.View, now time.Time) (list []jobs.Job) {
	if fsm.ReviewOf(v).Pending() { // the backups may be better than the recovered volumes
		return nil
	}
	for _, r := range v.BackupRepositories() {
		interval := s.survey.Load().pace(r.Name)
		spec := &metapb.PruneJob{Repository: r.Name, Position: v.Applied(),
			Retention: stepIsDue(r.Pruning.GetRetention(), interval, now), Prune: stepIsDue(r.Pruning.GetPrune(), day, now)}
		if !r.AppendOnly && (spec.Retention || spec.Prune) {
			list = append(list, jobs.Job{Key: r.Name, Title: "prune of repository " + r.Name, Spec: encode(spec), Pool: r.Name})
		}
	}
	return list
}

func pruneCanceled(v *fsm.View, name string) bool {
	r, err := v.BackupRepository(name)
	return err != nil || r.AppendOnly || fsm.ReviewOf(v).Pending()
}
