package admin

import (
	"strings"
	"testing"

	"pstorage/meta/metapb"
)

func TestAHostInMaintenanceWaitsWhileItsShutdownHasAnObstacle(t *testing.T) {
	h := &metapb.HostInfo{Mode: metapb.HostInfo_MAINTENANCE}
	if got := waitingFor(h); got != "" {
		t.Errorf("without an obstacle: %q", got)
	}
	h.Obstacles = []string{"only 1 of 3 metadata servers would be available"}
	if got := waitingFor(h); !strings.Contains(got, h.Obstacles[0]) {
		t.Errorf("with an obstacle: %q", got)
	}
}
