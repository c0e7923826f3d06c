// Package backups is the leader's side of backups: it serves registered repositories and schedules,
// decides which backups, verifications and prunes are due, and reports failures and damage. Workers
// in the front ends do the work (package jobs), so the leader never contacts a backup store.
//
// # DESIGN
//
// A volume is due if the schedule has not backed it up in the present period. That follows from the
// volume's record alone, so missed runs collapse into one, and a new leader needs no handover.
//
// Only the leader's clock matters: a job carries the time at which it was planned, and its worker
// returns that with the result. Positions in the Raft log order results and requests to run now.
//
// A volume can be due again within a period: on request, after a rename, or with its group. Its
// data may be damaged by then, so such a backup is marked as extra, and displaces no other.
//
// Schedules select by path and label, not by identity. A volume that is renamed within the
// selection is backed up under its new name, and a path that has disappeared is a condition.
//
// Files depend on each other, so a selected directory is one member with all of its files, and with
// the volumes beside them. Its other volumes are members of their own.
//
// A verification compares a repository with the backups that the volumes' records name. It stores
// damage in those records, which makes the volumes due until their next backups replace them.
//
// There are no goroutines. The dispatcher's goroutine replaces the survey, the lists of failed
// manual backups and tasks, and the list of volumes whose backups have not resumed.
package backups

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"pstorage/internal/reason"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/services/jobs"
	"pstorage/meta/trust/sealed"
)

// Leader is what the service uses of the leading metadata server.
type Leader interface {
	View(func(*fsm.View) error) error
	Propose(context.Context, *fsmpb.Command) (any, error)
	Key() ([]byte, error)
	Jobs() *jobs.Dispatcher
}

// Service implements metapb.BackupsServer for one leader's term.
type Service struct {
	metapb.UnimplementedBackupsServer
	leader    Leader
	survey    atomic.Pointer[survey]
	manual    manualFailures
	tasks     taskFailures
	unresumed unresumed
	ends      endDates
}

// New returns the service, and registers its kinds of jobs.
func New(l Leader) *Service {
	s := &Service{leader: l}
	s.survey.Store(&survey{})
	l.Jobs().Add(jobs.Kind{Name: BackupJobs, Due: s.dueBackups, Canceled: backupCanceled})
	l.Jobs().Add(jobs.Kind{Name: PruneJobs, Due: s.duePrunes, Canceled: pruneCanceled})
	l.Jobs().Add(jobs.Kind{Name: VerifyJobs, Due: s.dueVerifications, Canceled: s.verifyCanceled})
	return s
}

func (s *Service) propose(ctx context.Context, c *fsmpb.Command) (*metapb.BackupsChanged, error) {
	_, err := s.leader.Propose(ctx, c)
	return &metapb.BackupsChanged{}, leader.Status(err)
}

// reconfigure proposes a change that may let failed jobs succeed.
func (s *Service) reconfigure(ctx context.Context, c *fsmpb.Command) (*metapb.BackupsChanged, error) {
	reply, err := s.propose(ctx, c)
	if err == nil {
		s.leader.Jobs().RetryNow(BackupJobs)
		s.leader.Jobs().RetryNow(PruneJobs)
		s.leader.Jobs().RetryNow(VerifyJobs)
		s.unresumed.outdated.Store(true)
	}
	return reply, err
}

// applied returns the position of the last applied entry.
func (s *Service) applied() (position uint64, err error) {
	err = s.leader.View(func(v *fsm.View) error { position = v.Applied(); return nil })
	return position, leader.Status(err)
}

// sealedName is authenticated together with a repository's secrets.
func sealedName(repository string) string { return "backup-repository/" + repository }

// SetBackupRepository seals the secrets before they enter the log.
func (s *Service) SetBackupRepository(ctx context.Context, in *metapb.SetBackupRepositoryRequest) (*metapb.BackupsChanged, error) {
	r := in.GetRepository()
	record := &fsmpb.BackupRepository{Name: r.GetName(), Id: r.GetId(), Location: r.GetLocation(), Endpoint: r.GetEndpoint(),
		Region: r.GetRegion(), Ca: r.GetCa(), Addressing: r.GetAddressing(), AppendOnly: r.GetAppendOnly(),
		NoObjectLock: r.GetNoObjectLock(), Changed: time.Now().Unix()}
	key, err := s.leader.Key()
	if err == nil {
		record.Sealed, err = sealed.Seal(key, sealedName(record.Name), encode(in.Secrets))
	}
	if err == nil {
		err = fsm.CheckBackupRepository(record)
	}
	if err != nil {
		return nil, leader.Status(err)
	}
	return s.reconfigure(ctx, &fsmpb.Command{Command: &fsmpb.Command_SetBackupRepository{
		SetBackupRepository: &fsmpb.SetBackupRepository{Repository: record, Revision: r.Revision}}})
}

// DeleteBackupRepository forgets a repository that no schedule uses.
func (s *Service) DeleteBackupRepository(ctx context.Context, in *metapb.DeleteBackupRepositoryRequest) (*metapb.BackupsChanged, error) {
	return s.propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_DeleteBackupRepository{DeleteBackupRepository: &fsmpb.DeleteBackupRepository{Name: in.Name}}})
}

// ListBackupRepositories describes the repositories, without their secrets and certificates.
func (s *Service) ListBackupRepositories(context.Context, *metapb.ListBackupRepositoriesRequest) (*metapb.ListBackupRepositoriesReply, error) {
	out := &metapb.ListBackupRepositoriesReply{}
	err := s.leader.View(func(v *fsm.View) error {
		schedules := map[string][]string{}
		for _, schedule := range v.BackupSchedules() {
			schedules[schedule.Repository] = append(schedules[schedule.Repository], schedule.Name)
		}
		for _, r := range v.BackupRepositories() {
			described := repositoryOut(r)
			described.Ca, described.Schedules = nil, schedules[r.Name]
			out.Repositories = append(out.Repositories, described)
		}
		return nil
	})
	return out, leader.Status(err)
}

func repositoryOut(r *fsmpb.BackupRepository) *metapb.BackupRepository {
	return &metapb.BackupRepository{Name: r.Name, Id: r.Id, Location: r.Location, Endpoint: r.Endpoint, Region: r.Region, Ca: r.Ca,
		AppendOnly: r.AppendOnly, Revision: r.Revision, ChangedUnix: r.Changed, PrunedUnix: r.Pruning.GetPrune().GetTime(), PruneError: r.Pruning.GetError(),
		Addressing: r.Addressing, NoObjectLock: r.NoObjectLock, Verification: verificationOut(r.Verification)}
}

// ErrSecretsLost means that the cluster's key does not open a repository's stored secrets.
var ErrSecretsLost = reason.New(codes.Internal, "SECRETS_LOST", "cannot decrypt the stored secret")

// GetBackupAccess returns a repository with its secrets.
func (s *Service) GetBackupAccess(_ context.Context, in *metapb.GetBackupAccessRequest) (*metapb.BackupAccess, error) {
	var r *fsmpb.BackupRepository
	if err := s.leader.View(func(v *fsm.View) (err error) { r, err = v.BackupRepository(in.Name); return err }); err != nil {
		return nil, leader.Status(err)
	}
	key, err := s.leader.Key()
	if err != nil {
		return nil, leader.Status(err)
	}
	out := &metapb.BackupAccess{Repository: repositoryOut(r), Secrets: &metapb.BackupSecrets{}}
	if plain, err := sealed.Open(key, sealedName(r.Name), r.Sealed); err != nil || proto.Unmarshal(plain, out.Secrets) != nil {
		return nil, leader.Status(fmt.Errorf("repository %s: %w; remove the repository and add it again", r.Name, ErrSecretsLost))
	}
	return out, nil
}

// SetBackupSchedule creates or replaces a schedule.
func (s *Service) SetBackupSchedule(ctx context.Context, in *metapb.SetBackupScheduleRequest) (*metapb.BackupsChanged, error) {
	given := in.GetSchedule()
	record := &fsmpb.BackupSchedule{Name: given.GetName(), Repository: given.GetRepository(), Paths: given.GetPaths(), Labels: given.GetLabels(),
		Hourly: given.GetHourly(), Daily: given.GetDaily(), Weekly: given.GetWeekly(), Monthly: given.GetMonthly(),
		StartMinute: given.GetStartMinute(), Group: given.GetGroup(), Bandwidth: given.GetBandwidth(), NoVerify: given.GetNoVerify()}
	if err := fsm.CheckBackupSchedule(record); err != nil {
		return nil, leader.Status(err)
	}
	return s.reconfigure(ctx, &fsmpb.Command{Command: &fsmpb.Command_SetBackupSchedule{SetBackupSchedule: &fsmpb.SetBackupSchedule{Schedule: record}}})
}

func scheduleOut(s *fsmpb.BackupSchedule) *metapb.BackupSchedule {
	return &metapb.BackupSchedule{Name: s.Name, Repository: s.Repository, Paths: s.Paths, Labels: s.Labels,
		Hourly: s.Hourly, Daily: s.Daily, Weekly: s.Weekly, Monthly: s.Monthly, StartMinute: s.StartMinute, Group: s.Group, Bandwidth: s.Bandwidth,
		NoVerify: s.NoVerify, Id: s.Id, OwnsById: s.OwnsById}
}

// DeleteBackupSchedule removes a schedule, which stops its jobs. Its backups stay.
func (s *Service) DeleteBackupSchedule(ctx context.Context, in *metapb.DeleteBackupScheduleRequest) (*metapb.BackupsChanged, error) {
	return s.propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_DeleteBackupSchedule{DeleteBackupSchedule: &fsmpb.DeleteBackupSchedule{Name: in.Name}}})
}

// RunBackupSchedule makes all volumes of a schedule due. A job that is already running does not
// count, because its snapshot may be older than the request.
func (s *Service) RunBackupSchedule(ctx context.Context, in *metapb.RunBackupScheduleRequest) (*metapb.BackupsChanged, error) {
	applied, err := s.applied()
	if err != nil {
		return nil, err
	}
	return s.reconfigure(ctx, &fsmpb.Command{Command: &fsmpb.Command_RunBackupSchedule{
		RunBackupSchedule: &fsmpb.RunBackupSchedule{Name: in.Name, Position: applied + 1}}})
}

// ListBackupSchedules makes a survey of its own, so that the reply includes the caller's changes.
func (s *Service) ListBackupSchedules(_ context.Context, in *metapb.ListBackupSchedulesRequest) (*metapb.ListBackupSchedulesReply, error) {
	out := &metapb.ListBackupSchedulesReply{NoWorker: s.leader.Jobs().LacksWorker(BackupJobs)}
	err := s.leader.View(func(v *fsm.View) error {
		if _, err := v.BackupSchedule(in.Name); in.Name != "" && err != nil {
			return err
		}
		current := newSurvey(v, time.Now(), s.survey.Load())
		for _, state := range current.schedules {
			if in.Name == "" || in.Name == state.Name {
				status := state.status(current.now)
				state.addVerification(v, status)
				out.Schedules = append(out.Schedules, status)
			}
		}
		return nil
	})
	return out, leader.Status(err)
}

// RecordBackups stores the results of a job or of a manual backup. A job's position is ahead of the
// log if the metadata was restored from a server that lagged; it must not hide later results.
func (s *Service) RecordBackups(ctx context.Context, in *metapb.RecordBackupsRequest) (*metapb.BackupsChanged, error) {
	applied, err := s.applied()
	if err != nil {
		return nil, err
	}
	c := &fsmpb.RecordBackups{Repository: fsm.BackupText(in.Repository), Schedule: in.Run.GetSchedule(), Position: min(in.Run.GetPosition(), applied),
		Planned: in.Run.GetPlannedUnix(), Now: time.Now().Unix(), Present: applied + 1}
	for _, o := range in.Outcomes {
		c.Results = append(c.Results, &fsmpb.RecordBackups_Result{Uuid: o.Uuid, Volume: o.Volume, Id: o.Id, Time: o.TimeUnix, Error: fsm.BackupText(o.Error)})
		if c.Schedule == 0 && o.Error != "" {
			s.manual.watch(o.Uuid, time.Now())
		}
	}
	return s.propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_RecordBackups{RecordBackups: c}})
}

// RecordPrune stores the result of a prune job.
func (s *Service) RecordPrune(ctx context.Context, in *metapb.RecordPruneRequest) (*metapb.BackupsChanged, error) {
	applied, err := s.applied()
	if err != nil {
		return nil, err
	}
	return s.propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_RecordPrune{RecordPrune: &fsmpb.RecordPrune{Repository: in.Job.GetRepository(),
		Position: min(in.Job.GetPosition(), applied), Now: time.Now().Unix(), Present: applied + 1,
		Retained: in.Retained, Deleted: in.Deleted, Pruned: in.Pruned, Unfinished: in.Unfinished, Error: fsm.BackupText(in.Error)}}})
}
