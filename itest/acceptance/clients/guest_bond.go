package clients

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"pstorage/itest/acceptance/trial"
)

// guestBond runs the tests with the build tag "bonding" in a guest, whose kernel has bonds and
// VLANs. Its clock counts instructions, so the pauses do not depend on this machine's load.
func (j *runner) guestBond(ctx context.Context) (string, error) {
	args := []string{"--net", trial.GuestScript, "run", "-f", j.Binary}
	for _, pkg := range []string{"ha/address", "itest/e2e/layouts"} {
		test := filepath.Join(j.Dir, filepath.Base(pkg)+".test")
		build := exec.CommandContext(ctx, "go", "test", "-c", "-buildvcs=false", "-tags=e2e,bonding", "-o", test, "pstorage/"+pkg)
		build.Env = append(os.Environ(), "CGO_ENABLED=0")
		if out, err := build.CombinedOutput(); err != nil {
			return "", fmt.Errorf("build the tests of %s: %w: %s", pkg, err, out)
		}
		args = append(args, "-f", test)
	}
	guest := exec.CommandContext(ctx, "unshare", append(args, filepath.Join(trial.GuestDir, "bond.sh"))...)
	guest.Env = append(os.Environ(), "GUEST_LIMIT=3600", "GUEST_MEMORY=2048", "GUEST_CPUS=1", "GUEST_ICOUNT=1", "GUEST_CPU=qemu64", "GUEST_BOOT=tsc=reliable")
	out, err := guest.CombinedOutput()
	said := "\n      " + strings.ReplaceAll(strings.TrimSpace(strings.ReplaceAll(string(out), "\r", "")), "\n", "\n      ")
	if err != nil {
		return "", fmt.Errorf("%w%s", err, said)
	}
	return said, nil
}
