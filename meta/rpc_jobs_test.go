package meta

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/client"
	"pstorage/meta/metapb"
	"pstorage/meta/trust"
)

func TestOnlyAdministratorsFillCopies(t *testing.T) {
	c := foundWith(t, "secret", 1)
	admin, ctx := c.joined(trust.Admin).client(), within(t)
	other, _ := c.invited(admin, "other", trust.Everything&^trust.Admin)
	for want, caller := range map[codes.Code]*client.Client{codes.NotFound: admin, codes.PermissionDenied: other} {
		jobs := metapb.NewJobsClient(caller)
		for i, err := range []error{errorOf(jobs.GetCopy(ctx, &metapb.GetCopyRequest{})),
			errorOf(jobs.OpenCopy(ctx, &metapb.OpenCopyRequest{})), errorOf(jobs.ReportCopy(ctx, &metapb.ReportCopyRequest{}))} {
			if status.Code(err) != want {
				t.Errorf("call %d: %v, want %v", i, err, want)
			}
		}
	}
}
