package cluster_test

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/cli/clitest"
	"pstorage/meta/metapb"
)

func TestCheckHasTheExitCodesOfAMonitoringPlugin(t *testing.T) {
	for severity, want := range map[metapb.Condition_Severity]struct {
		code int
		line string
	}{
		metapb.Condition_HEALTHY:     {0, "OK: cluster 'pcs1' is healthy."},
		metapb.Condition_WARNING:     {1, "WARNING: cluster 'pcs1' is healthy. Volume a/b has"},
		metapb.Condition_DEGRADED:    {1, "WARNING: cluster 'pcs1' is degraded."},
		metapb.Condition_BLOCKED:     {2, "CRITICAL: cluster 'pcs1' is blocked."},
		metapb.Condition_FAILURE:     {2, "CRITICAL: cluster 'pcs1' is in failure."},
		metapb.Condition_UNKNOWN:     {3, "UNKNOWN: the health"},
		metapb.Condition_UNSPECIFIED: {3, "UNKNOWN: the cluster status is unavailable."},
	} {
		s := clitest.NewSession(t)
		if severity == metapb.Condition_UNSPECIFIED {
			s.Meta.Err = status.Error(codes.PermissionDenied, "denied")
		} else if severity != metapb.Condition_HEALTHY {
			s.Meta.Conditions = []*metapb.Condition{{Code: "test", Severity: severity, Summary: "Volume a|b has\na problem."}}
		}
		if r := s.Run("", "stat", "--check"); r.Code != want.code || !strings.HasPrefix(r.Out, want.line) || strings.Count(r.Out, "\n") != 1 {
			t.Errorf("%v: %+v, want %+v", severity, r, want)
		}
	}
}

func TestAMistypedCheckIsNotCritical(t *testing.T) {
	s := clitest.NewSession(t)
	if check, plain := s.Run("", "stat", "--wdie", "--check"), s.Run("", "stat", "--wdie"); check.Code != 3 || plain.Code != 2 {
		t.Errorf("with --check: %+v, without: %+v", check, plain)
	}
}
