package status

import (
	"testing"

	"pstorage/internal/catalog"
	"pstorage/meta/monitoring/health"
)

func TestAStandbyPathIsExcusedOnlyByAMaintenance(t *testing.T) {
	maintained := map[subject]string{{health.Host, "a"}: "a"}
	for silent, want := range map[string]bool{"": false, "a": true, "b": false, "ab": false} {
		var absent []*health.Condition
		for _, host := range silent {
			absent = append(absent, &health.Condition{Code: catalog.HANodeSilent, Kind: health.Host, Object: string(host)})
		}
		all := health.List{{Code: catalog.TargetStandbyDown}}
		if excuseStandbyPaths(all, absent, maintained); all[0].Planned != want {
			t.Errorf("with the silent hosts %q, planned is %v", silent, !want)
		}
	}
}
