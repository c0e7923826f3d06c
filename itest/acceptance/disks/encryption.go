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
// on a new system disk from the exported key. It then runs the jobs for disks and hosts.
func (j *runner) encryption(ctx context.Context) (string, error) {
	disks, options, err := j.installWithDisks(ctx, "1G", "first", "second", "safe", "plugged")
	if err != nil {
		return "", err
	}
	for i, commands := range [][]string{
		{"open_safe", "boot", "convert", "fill", "start_without_key", "replace", "begin_rotation"},
		{"open_safe", "boot", "keeps_locked", "recover", "compare", "hotplug",
			"grow_plain", "grow_encrypted", "keeps_detached", "checks_owner", "clean"},
	} {
		if err := j.untilPowerCut(ctx, fmt.Sprint("boot", i+1), "encryption.sh", options, commands); err != nil {
			return "", err
		}
	}
	return "no marked string on three encrypted disks; the exported key recovered the data after a power cut during its rotation",
		searchMarks(ctx, disks[0], disks[1], disks[3])
}

// encryptedSetup runs init and join on dm-crypt, and reboots a host with a metadata container.
func (j *runner) encryptedSetup(ctx context.Context) (string, error) {
	disks, options, err := j.installWithDisks(ctx, "1500M", "first", "second", "system")
	if err != nil {
		return "", err
	}
	commands := []string{"prepare", "boot", "init", "fill", "reboot", "join", "lock_second", "witness", "search"}
	if err := j.untilPowerCut(ctx, "guest", "encrypted-setup.sh", options, commands); err != nil {
		return "", err
	}
	return "disks and metadata were encrypted, and unlocked at boot after a key rotation; stat named a locked disk", searchMarks(ctx, disks[0], disks[1])
}

// installWithDisks is install for a guest with empty disks, whose files it returns.
func (j *runner) installWithDisks(ctx context.Context, size string, names ...string) (disks, options []string, err error) {
	if options, err = j.install(ctx); err != nil {
		return nil, nil, err
	}
	for _, name := range names {
		disk := filepath.Join(j.Dir, name)
		disks, options = append(disks, disk), append(options, "-d", disk)
	}
	return disks, options, trial.RunTail(ctx, append([]string{"truncate", "-s", size}, disks...)...)
}

func searchMarks(ctx context.Context, disks ...string) error {
	search := exec.CommandContext(ctx, "grep", append([]string{"--files-with-matches", "--null-data", "MARKED-"}, disks...)...)
	if out, _ := search.CombinedOutput(); search.ProcessState.ExitCode() != 1 {
		return fmt.Errorf("marked strings are on encrypted disks, or these cannot be searched: %s", out)
	}
	return nil
}

func (j *runner) untilPowerCut(ctx context.Context, name, script string, options, commands []string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*trial.GuestTimeout) // systemd is slow under emulation
	defer cancel()
	guest, err := j.BootShell(ctx, append(systemdGuest, "GUEST_CPU=qemu64", "GUEST_BOOT=tsc=reliable", "GUEST_ICOUNT=1"), name, script, options...)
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
