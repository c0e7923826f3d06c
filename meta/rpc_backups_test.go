package meta

import (
	"bytes"
	"context"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"pstorage/meta/client"
	"pstorage/meta/metapb"
	"pstorage/meta/trust"
)

func repositoryRequest() *metapb.SetBackupRepositoryRequest {
	return &metapb.SetBackupRepositoryRequest{Repository: &metapb.BackupRepository{Name: "r", Id: "1", Location: "s3://b"},
		Secrets: &metapb.BackupSecrets{Password: []byte(hushed), AccessKey: hushed, SecretKey: hushed, SessionToken: hushed}}
}

func changeBackups(ctx context.Context, c *client.Client) {
	b := metapb.NewBackupsClient(c)
	f := sure(c.Create(ctx, &metapb.CreateRequest{Path: "/backed-up", Size: 1 << 20}))
	sure(b.SetBackupRepository(ctx, repositoryRequest()))
	sure(b.SetBackupSchedule(ctx, &metapb.SetBackupScheduleRequest{
		Schedule: &metapb.BackupSchedule{Name: "s", Repository: "r", Paths: []string{f.Path}, Daily: 1}}))
	sure(b.RunBackupSchedule(ctx, &metapb.RunBackupScheduleRequest{Name: "s"}))
	sure(b.RecordBackups(ctx, &metapb.RecordBackupsRequest{Repository: "r", Outcomes: []*metapb.BackupOutcome{{Uuid: f.Uuid, Volume: f.Path[1:], Id: "a"}}}))
	sure(b.RecordPrune(ctx, &metapb.RecordPruneRequest{Job: &metapb.PruneJob{Repository: "r"}, Pruned: true}))
	sure(b.DeleteBackupSchedule(ctx, &metapb.DeleteBackupScheduleRequest{Name: "s"}))
	sure(b.DeleteBackupRepository(ctx, &metapb.DeleteBackupRepositoryRequest{Name: "r"}))
}

func TestOnlyAdministratorsGetTheSecretsOfARepository(t *testing.T) {
	c := foundWith(t, "secret", 1)
	admin, ctx, request := c.joined(trust.Admin).client(), within(t), repositoryRequest()
	sure(metapb.NewBackupsClient(admin).SetBackupRepository(ctx, request))
	get := &metapb.GetBackupAccessRequest{Name: "r"}
	if got := sure(metapb.NewBackupsClient(admin).GetBackupAccess(ctx, get)); !proto.Equal(got.Secrets, request.Secrets) {
		t.Error("the secrets have changed")
	}
	other, _ := c.invited(admin, "other", trust.Everything&^trust.Admin)
	b := metapb.NewBackupsClient(other)
	for i, err := range []error{errorOf(b.GetBackupAccess(ctx, get)), errorOf(b.SetBackupRepository(ctx, request)),
		errorOf(b.RecordBackups(ctx, &metapb.RecordBackupsRequest{}))} {
		if status.Code(err) != codes.PermissionDenied {
			t.Errorf("call %d: %v", i, err)
		}
	}
	report := &metapb.PollRequest{Worker: "w", Sequence: 1, Host: "h", Jobs: []*metapb.JobReport{{Kind: "backup", Key: "k"}}}
	sure(metapb.NewJobsClient(other).Poll(ctx, report))
	if jobs := sure(metapb.NewJobsClient(other).ListJobs(ctx, &metapb.ListJobsRequest{})); len(jobs.Jobs) != 0 {
		t.Errorf("a host without the admin role has a job: %v", jobs)
	}
	visible := map[string][]byte{"list": sure(proto.Marshal(sure(b.ListBackupRepositories(ctx, &metapb.ListBackupRepositoriesRequest{}))))}
	c.stop(0)
	visible["dump"] = sure(json.Marshal(sure(Dump(c.dirs[0], true))))
	err := filepath.WalkDir(c.dirs[0], func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			visible[path], err = os.ReadFile(path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for where, data := range visible {
		if bytes.Contains(data, []byte(hushed)) {
			t.Errorf("%s has a secret", where)
		}
	}
}
