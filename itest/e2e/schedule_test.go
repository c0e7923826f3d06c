//go:build e2e

package e2e

import (
	"fmt"
	"testing"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/expected"
)

// With real processes: the first snapshots of a schedule are due at once, for a volume in use and
// for one that is not open.
func TestSchedulesAreKeptByTheLeader(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{})
	models := map[string]*expected.Volume{}
	for i, volume := range []string{"used", "idle"} {
		command(t, c, "create", volume, "-s", "16M", "--chunk-size", "1M")
		models[volume] = expected.New(16*mib, uint64(i))
		client := connect(t, c.NBD(volume))
		must(t, models[volume].Run(client, 100, nil))
		if volume == "idle" {
			_ = client.Close()
		} else {
			defer client.Close()
		}
		command(t, c, "snapshot", "schedule", volume, "hourly=3", "daily=2")
	}
	for volume, model := range models {
		var all []snapshotInfo
		eventually.Succeeds(t, 3*time.Minute, func() error {
			if all = snapshotsOf(t, c, volume); len(all) == 0 {
				return fmt.Errorf("no snapshot of %s was taken", volume)
			}
			return nil
		})
		client := connect(t, c.NBD(volume+"@"+all[0].Name))
		if err := model.Verify(client); err != nil {
			t.Errorf("%s: %v", volume, err)
		}
		_ = client.Close()
	}
}
