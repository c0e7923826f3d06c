//go:build e2e

package failures

import (
	"context"
	"os"
	"testing"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/faults"
	"pstorage/itest/harness/hosts"
	"pstorage/itest/harness/slowdisk"
	"pstorage/itest/harness/workload"
)

// program is the program under test, built once.
var program string

func TestMain(m *testing.M) {
	if slowdisk.IsServer() {
		os.Exit(slowdisk.Serve())
	}
	os.Exit(cluster.WithProgram(&program, m.Run))
}

// newLab starts a lab that ends with the test. It skips the test if this machine cannot run one.
func newLab(t *testing.T, o cluster.Options) (*faults.Lab, context.Context) {
	t.Helper()
	ctx := eventually.Context(t)
	dir, err := os.MkdirTemp("", "pst") // short, as it has sockets in it
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	lab, err := faults.NewLab(ctx, program, dir, o)
	hosts.Require(t, err)
	t.Cleanup(func() {
		if err := lab.Close(); err != nil {
			t.Error(err)
		}
	})
	return lab, ctx
}

// TestUsersSeeNoErrorThroughFaultsOfServers injects each kind of fault once. How long users wait is
// measured by the acceptance trials.
func TestUsersSeeNoErrorThroughFaultsOfServers(t *testing.T) {
	t.Parallel()
	if err := workload.Need("fio"); err != nil {
		t.Skip(err)
	}
	lab, ctx := newLab(t, cluster.Options{Servers: 5, Replicas: "3:2"})
	kinds := faults.Kinds(1)
	plan := faults.Plan{Kinds: kinds, For: 35 * time.Second, Every: 6 * time.Second, Hold: 4500 * time.Millisecond, Seed: 1}
	plan.Log = func(line string) { t.Log(line) }
	outcome, err := lab.RunUnderFaults(ctx, plan, 64<<20)
	if err != nil {
		t.Fatal(err)
	}
	if outcome.Faults < len(kinds) || outcome.Rounds == 0 {
		t.Errorf("%d faults, %d rounds of fio: want each of the %d kinds", outcome.Faults, outcome.Rounds, len(kinds))
	}
	t.Log(outcome)
}
