package disk

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"pstorage/admin/views"
	"pstorage/cli/host"
	"pstorage/internal/lockfile"
	"pstorage/itest/harness/effort"
)

func TestAServerThatRecoveredMetadataLacksIsRemovedOnlyWithLoseData(t *testing.T) {
	d := &oldDisk{id: 1026, state: views.CS{Status: "dropped"}, unknown: true}
	for _, loseData := range []bool{false, true} {
		if _, err := d.leaveSteps(t.Context(), loseData); (err == nil) != loseData {
			t.Errorf("with --lose-data=%t: %v", loseData, err)
		}
	}
}

func TestTheDaemonOfAFailedDiskIsStoppedWithoutSystemd(t *testing.T) {
	effort.Tools(t, "cat")
	h := newMetadataHost(t)
	lock, err := os.Create(filepath.Join(h.root, host.LockName))
	h.check(err)
	h.check(lockfile.TryLock(lock))
	daemon := exec.Command("cat")
	daemon.ExtraFiles = []*os.File{lock}
	input, err := daemon.StdinPipe()
	h.check(err)
	h.check(daemon.Start())
	defer func() { _, _ = input.Close(), daemon.Wait() }()
	fmt.Fprintln(lock, daemon.Process.Pid)
	h.check(lock.Close())

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	d := &oldDisk{env: h.env, dir: h.root, state: views.CS{Status: "offline"}}
	h.check(d.stop(ctx, func(string, ...any) { cancel() })) // it reports progress only to ask for help
}

func TestADiskIsNotDetachedWhileAnotherHostsReplicasAreMissing(t *testing.T) {
	for _, c := range []struct {
		host, state string
		healthy     uint64
		refused     bool
	}{{"b", "inactive", 1, true}, {"b", "offline", 0, true}, {"b", "offline", 1, false}, {"b", "active", 1, false}, {"a", "inactive", 0, false}} {
		status := views.Status{Chunks: views.Chunks{Total: 1, Healthy: c.healthy},
			CS: []views.CS{{ID: 1025, Host: "a", Status: "active", Replicas: 1}, {ID: 1026, Host: c.host, Status: c.state, Replicas: 1}}}
		if err := checkOtherHosts(status, 1025); (err != nil) != c.refused {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
