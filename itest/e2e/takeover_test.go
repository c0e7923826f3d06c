//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"pstorage/admin/views"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/expected"
	"pstorage/itest/harness/workload"
)

// volumeOf returns what ls reports about a volume.
func volumeOf(t *testing.T, c *cluster.Cluster, name string) views.Volume {
	t.Helper()
	var all []views.Volume
	if err := json.Unmarshal([]byte(command(t, c, "ls", "--json")), &all); err != nil {
		t.Fatal(err)
	}
	for _, v := range all {
		if v.Name == name {
			return v
		}
	}
	t.Fatalf("there is no volume %s: %+v", name, all)
	return views.Volume{}
}

// awaitClosed waits until the front end has released a volume, which it does some time after its
// last client has disconnected. A fault before that would hit an open volume.
func awaitClosed(t *testing.T, c *cluster.Cluster, name string) {
	t.Helper()
	eventually.Succeeds(t, time.Minute, func() error {
		if v := volumeOf(t, c, name); !v.Clean || v.Holder != "" {
			return fmt.Errorf("the volume is still open: %+v", v)
		}
		return nil
	})
}

// A front end and a chunk server die and never come back, and no client opens the volume again. The
// cluster still reconciles and rebuilds the replicas of its chunks, and a server with copies of it
// can be emptied.
func TestWhatAFrontEndLeavesIsMadeWholeWithoutOne(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{Servers: 5, Closed: true})
	ctx := newContext(t)
	if err := c.Configure(ctx, map[string]string{"mds.wd.offline_tout": "10s", "mds.wd.takeover_tout": "10s"}); err != nil {
		t.Fatal(err)
	}
	command(t, c, "create", "v", "-s", "32M", "--chunk-size", "1M")
	model := expected.New(32*mib, 17)
	client := connect(t, c.NBD("v"))
	if err := model.Run(client, 200, nil); err != nil {
		t.Fatal(err)
	}
	stop := time.AfterFunc(300*time.Millisecond, c.Targets.Kill)
	defer stop.Stop()
	if err := model.Run(client, 1<<30, nil); err == nil {
		t.Fatal("no error although the front end was killed")
	}
	c.CS[1].Kill()
	eventually.Succeeds(t, 90*time.Second, func() error {
		if v := volumeOf(t, c, "v"); !v.Clean || v.Holder != "" || v.Degraded+v.Blocked+v.Offline > 0 {
			return fmt.Errorf("not taken over: %+v\n%s", v, command(t, c, "stat"))
		}
		return nil
	})
	command(t, c, "rm-cs", "-f", "-y", "1026")
	if out := command(t, c, "rm-cs", "--wait", "1025"); !strings.Contains(out, "chunk server 1025 was dropped") {
		t.Fatal(out)
	}
	compareRest(t, c, 2, 3, 4)
	if err := c.StartTargets(ctx); err != nil {
		t.Fatal(err)
	}
	client = connect(t, c.NBD("v"))
	defer client.Close()
	if err := model.Verify(client); err != nil {
		t.Fatal(err)
	}
}

// compareRest compares the replicas on some chunk servers' disks, and starts the servers again.
func compareRest(t *testing.T, c *cluster.Cluster, servers ...int) {
	t.Helper()
	var dirs []string
	for _, i := range servers {
		if _, err := c.CS[i].Stop(); err != nil {
			t.Fatal(err)
		}
		dirs = append(dirs, c.CSDir(i))
	}
	if _, err := workload.Identical(newContext(t), binary, dirs, len(dirs)); err != nil {
		t.Error(err)
	}
	for _, i := range servers {
		if err := c.StartCS(newContext(t), i); err != nil {
			t.Fatal(err)
		}
	}
}
