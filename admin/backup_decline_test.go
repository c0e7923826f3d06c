package admin_test

import (
	"context"
	"log/slog"
	"testing"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"pstorage/admin"
	"pstorage/backup/repo"
	"pstorage/meta/metapb"
	"pstorage/meta/services/backups"
	"pstorage/meta/services/jobs/worker"
)

// runOrder has a worker run one job, and returns its last report.
func runOrder(t *testing.T, handlers map[string]worker.Handler, order *metapb.JobOrder) (last *metapb.JobReport) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	worker.Run(ctx, worker.Config{Host: "h", Handlers: handlers, Logger: slog.New(slog.DiscardHandler),
		Poll: func(_ context.Context, in *metapb.PollRequest) (*metapb.PollReply, error) {
			if len(in.Jobs) == 0 {
				return &metapb.PollReply{Start: []*metapb.JobOrder{order}}, nil
			}
			if last = in.Jobs[0]; last.Finished {
				cancel()
			}
			return &metapb.PollReply{}, nil
		}})
	return last
}

func TestAHostWithoutTheRepositoryLeavesItsJobsToOthers(t *testing.T) {
	cluster, c := withVolume(t, 1)
	s := newJobSite(t, cluster)
	handlers := s.BackupHandlers(func(context.Context, admin.RepositoryOptions) (*admin.Repository, error) {
		return nil, repo.ErrNoRepository
	})
	id := uuid.MustParse(ok(c.Volume(t.Context(), "demo")).UUID)
	volume := &metapb.BackupOutcome{Volume: "demo", Uuid: id[:]}
	for kind, spec := range map[string]proto.Message{
		backups.BackupJobs: &metapb.BackupJob{Schedule: &metapb.BackupSchedule{Name: "s", Repository: "r"}, Volumes: []*metapb.BackupOutcome{volume}},
		backups.PruneJobs:  &metapb.PruneJob{Repository: "r", Prune: true},
		backups.VerifyJobs: &metapb.VerifyJob{Repository: "r", Verify: true},
	} {
		for _, may := range []bool{true, false} {
			s.recorded.Store(0)
			got := runOrder(t, handlers, &metapb.JobOrder{Kind: kind, Key: "k", Spec: ok(proto.Marshal(spec)), MayDecline: may})
			if recorded := s.recorded.Load() > 0; got.Error == "" || got.Declined != may || may && recorded || !may && !recorded && kind != backups.VerifyJobs {
				t.Errorf("%s, which may be declined: %v; reported %v; recorded: %v", kind, may, got, recorded)
			}
		}
	}
}
