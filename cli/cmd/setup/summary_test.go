package setup

import (
	"strings"
	"testing"
)

func TestTheSummaryPromisesOnlyWhatHoldsNow(t *testing.T) {
	s := summary{StorageHosts: 3, MetadataServers: 3, Voters: 3, Replicas: 3, MinReplicas: 2, Domain: "host", Domains: 3}
	promises := func() int {
		return strings.Count(s.String(), "loses no data") + strings.Count(s.String(), "tolerate the failure")
	}
	if promises() != 2 {
		t.Errorf("a healthy cluster: %v", s)
	}
	if s.votersDown, s.degraded = 1, true; promises() != 0 {
		t.Errorf("with a host down: %v", s)
	}
}
