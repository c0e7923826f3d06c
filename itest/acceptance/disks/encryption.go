package disks

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"

	"pstorage/itest/acceptance/trial"
)

// encryption runs a host on dm-crypt, cuts its power during a key rotation, and recovers its data
// on a new system disk from the exported key.
func (j *runner) encryption(ctx context.Context) (string, error) {
	options, err := j.install(ctx)
	if err != nil {
		return "", err
	}
	var disks []string
	for _, name := range []string{"first", "second", "safe", "plugged"} {
		disk := filepath.Join(j.Dir, name)
		disks, options = append(disks, disk), append(options, "-d", disk)
	}
	if err := trial.RunTail(ctx, append([]string{"truncate", "-s", "1G"}, disks...)...); err != nil {
		return "", err
	}
	for i, commands := range [][]string{
		{"open_safe", "boot", "convert", "fill", "start_without_key", "replace", "begin_rotation"},
		{"open_safe", "boot", "recover", "compare", "hotplug"},
	} {
		if err := j.untilPowerCut(ctx, fmt.Sprint("boot", i+1), options, commands); err != nil {
			return "", err
		}
	}
	search := exec.CommandContext(ctx, "grep", "--files-with-matches", "--null-data", "MARKED-", disks[0], disks[1], disks[3])
	if out, _ := search.CombinedOutput(); search.ProcessState.ExitCode() != 1 {
		return "", fmt.Errorf("marked strings are on encrypted disks, or these cannot be searched: %s", out)
	}
	return "no marked string on three encrypted disks; the exported key recovered the data after a power cut during its rotation", nil
}

func (j *runner) untilPowerCut(ctx context.Context, name string, options, commands []string) error {
	ctx, cancel := context.WithTimeout(ctx, trial.GuestTimeout)
	defer cancel()
	guest, err := j.BootShell(ctx, append(systemdGuest, "GUEST_CPU=qemu64"), name, "encryption.sh", options...)
	if err != nil {
		return err
	}
	defer guest.Kill()
	if err := trial.DoAll(ctx, guest, commands...); err != nil {
		_, why := guest.Do(ctx, "explain; false")
		return errors.Join(err, why)
	}
	return nil
}
