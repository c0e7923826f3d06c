package hypervisor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"pstorage/itest/acceptance/trial"
)

const (
	memoryMiB    = 512
	fullDuration = 15 * time.Minute
	trialTimeout = time.Hour
)

type runner struct {
	*trial.Env
	memoryMiB int // of the guest
}

// Trials returns the acceptance tests of this package.
func Trials(env *trial.Env) []trial.Trial {
	j := runner{env, memoryMiB}
	return []trial.Trial{
		{Name: "guest-writeback-nbd", Run: j.writeback("nbd", 5*memoryMiB)},
		{Name: "guest-writeback-iscsi", Run: j.writeback("iscsi", memoryMiB)},
		{Name: "guest-writeback-loop", Run: j.writeback("loop", memoryMiB)},
		{Name: "guest-writeback-ploop", Run: j.writeback("ploop", memoryMiB)},
		{Name: "guest-receivers", Run: j.receivers},
		{Name: "guest-many-disks", Run: j.manyDisks},
		{Name: "guest-full-cluster", Run: j.fullCluster},
	}
}

// step is a command in the guest. The trial reports the output of those with results.
type step struct {
	command   string
	hasResult bool
}

func (j runner) writeback(kind string, mib int) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) {
		return j.run(ctx, []int64{8 << 30}, step{command: "protected"}, step{command: "attach_" + kind},
			step{fmt.Sprint("write_through ", mib), true}, step{command: "detach_" + kind})
	}
}

func (j runner) receivers(ctx context.Context) (string, error) {
	return j.run(ctx, []int64{1 << 30}, step{"map_on_busy_host 8", true})
}

// manyDisks maps more devices than a front end of 0.3 had connections for.
func (j runner) manyDisks(ctx context.Context) (string, error) {
	j.memoryMiB = 6144
	return j.run(ctx, []int64{4 << 30}, step{"map_many 260", true}, step{command: "verify_many 260"})
}

// fullCluster has PostgreSQL and a buffered writer fill the only disk, and adds another much later.
func (j runner) fullCluster(ctx context.Context) (string, error) {
	const diskBytes, writtenMiB = 256 << 20, 300
	return j.run(ctx, []int64{diskBytes, 4 << 30}, step{command: "start_database"}, step{fmt.Sprint("fill ", writtenMiB), true},
		step{fmt.Sprint("stay_full ", fullDuration.Seconds()), true}, step{"add_space", true},
		step{fmt.Sprint("verify_database ", writtenMiB), true})
}

// run boots a guest with empty disks of these sizes, and starts a cluster on the first.
func (j runner) run(ctx context.Context, disks []int64, steps ...step) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()
	env := []string{"GUEST_PACKAGES=postgresql", "GUEST_CPU=qemu64", "GUEST_BOOT=tsc=reliable", fmt.Sprint("GUEST_MEMORY=", j.memoryMiB)}
	image := exec.CommandContext(ctx, trial.GuestScript, "image")
	image.Env = append(os.Environ(), env...)
	if out, err := image.CombinedOutput(); err != nil {
		return "", fmt.Errorf("cannot build the guest: %w: %s", err, out)
	}
	options := []string{"-f", j.Binary}
	for i, size := range disks {
		path := filepath.Join(j.Dir, fmt.Sprint("disk", i))
		if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, size)); err != nil {
			return "", err
		}
		options = append(options, "-d", path)
	}
	guest, err := j.BootShell(ctx, append([]string{"unshare", "--net", "env"}, env...), "guest", "hypervisor.sh", options...)
	if err != nil {
		return "", err
	}
	defer guest.Kill()
	var results []string
	for _, s := range append([]step{{command: "start_cluster"}}, steps...) {
		out, err := guest.Do(ctx, s.command)
		if err != nil {
			_, why := guest.Do(ctx, "explain")
			return "", errors.Join(err, why)
		}
		if s.hasResult {
			results = append(results, strings.Join(strings.Fields(out), " "))
		}
	}
	return strings.Join(results, "; "), nil
}
