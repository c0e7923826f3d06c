package daemon

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAChunkServerWaitsForASlowSyncButNotForAFailedDisk(t *testing.T) {
	failed := make(chan struct{})
	close(failed)
	for name, c := range map[string]struct {
		sync   time.Duration
		failed chan struct{}
		clean  bool
	}{
		"slow":   {syncTimeout, nil, true},
		"hung":   {2 * syncTimeout, nil, false},
		"failed": {2 * CloseTimeout, failed, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			err := closeWithin(CloseTimeout, func() error { time.Sleep(c.sync); return nil }, whileSyncing(c.failed))
			if (err == nil) != c.clean {
				t.Errorf("%s: %v", name, err)
			}
			time.Sleep(c.sync) // lets the abandoned close end
		})
	}
}
