package boot

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"time"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/workload"
)

const trialTimeout = 30 * time.Minute

// Trials returns the acceptance tests of this package.
func Trials(env *trial.Env) (all []trial.Trial) {
	add := func(release string, scenario ...string) {
		all = append(all, trial.Trial{Name: "boot-" + release + "-" + strings.Join(scenario, "-"),
			Run: func(ctx context.Context) (string, error) { return run(ctx, env, release, scenario) }})
	}
	for _, release := range []string{"bookworm", "trixie"} {
		for _, frontEnd := range []string{"vhost", "nbd", "iscsi"} {
			add(release, frontEnd, "seabios")
			add(release, frontEnd, "ovmf")
		}
	}
	add("trixie", "dimms")
	add("trixie", "libblkio") // bookworm does not have it
	return all
}

// run runs a scenario of host.sh, and returns the versions of the programs.
func run(ctx context.Context, env *trial.Env, release string, scenario []string) (string, error) {
	if err := workload.Need("mmdebstrap"); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()
	line := []string{"unshare", "--mount", "--pid", "--kill-child", "--mount-proc", "bash", "itest/acceptance/boot/root.sh", release, env.Binary, env.Dir}
	if err := trial.RunTail(ctx, append(line, scenario...)...); err != nil {
		return "", err
	}
	versions, err := os.ReadFile(filepath.Join(env.Dir, "versions"))
	return strings.TrimSuffix(string(versions), ", "), err
}
