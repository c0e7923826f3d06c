package disks

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/cluster"
)

// plugTimeout is how long a disk may take from being plugged in until it serves.
const plugTimeout = time.Minute

var systemdGuest = []string{"env", trial.GuestDebian + "=trixie", "GUEST_CPUS=1", "GUEST_MEMORY=1024", "GUEST_PACKAGES=systemd,fdisk,cryptsetup-bin"}

// install builds the guest's image, and returns the options that give it an installed pstorage.
func (j *runner) install(ctx context.Context) (options []string, err error) {
	root := filepath.Join(j.Dir, "installed")
	return []string{"-f", root + ".tar", "-f", filepath.Join(trial.GuestDir, "systemd.sh")}, errors.Join(
		trial.RunTail(ctx, append(systemdGuest, trial.GuestScript, "image")...),
		trial.RunTail(ctx, "make", "--assume-old=build", "install", "DESTDIR="+root),
		trial.RunTail(ctx, "cp", j.Binary, filepath.Join(root, "usr/local/bin/pstorage")),
		trial.RunTail(ctx, "tar", "-C", root, "-cf", root+".tar", "."),
	)
}

// hotplug has hotplugd run as it is installed, under systemd and beside udev, with a disk that the
// kernel really loses.
func (j *runner) hotplug(ctx context.Context) (string, error) {
	disks := []string{filepath.Join(j.Dir, "new"), filepath.Join(j.Dir, "held")}
	options, err := j.install(ctx)
	err = errors.Join(err, trial.RunTail(ctx, "truncate", "-s", "2G", disks[0], disks[1]))
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, trial.GuestTimeout)
	defer cancel()
	guest, err := j.BootShell(ctx, systemdGuest, "guest", "hotplug.sh", append(options, "-d", disks[0], "-d", disks[1])...)
	if err != nil {
		return "", err
	}
	defer guest.Kill()
	took, err := plugAndPull(ctx, guest)
	if err != nil {
		_, why := guest.Do(ctx, "explain; false")
		return "", errors.Join(err, why)
	}
	said := fmt.Sprintf("a new disk served after %v; pulled and returned twice with its data; disks in use were left alone", took.Round(time.Second))
	if took > plugTimeout {
		return said, trial.TooSlow{Err: fmt.Errorf("a new disk took %v, over %v", took, plugTimeout)}
	}
	return said, nil
}

// plugAndPull returns how long the new disk took to serve.
func plugAndPull(ctx context.Context, guest *cluster.Shell) (time.Duration, error) {
	if err := trial.DoAll(ctx, guest, "boot", "prepare"); err != nil {
		return 0, err
	}
	began := time.Now()
	if err := trial.DoAll(ctx, guest, "plug"); err != nil {
		return 0, err
	}
	took := time.Since(began)
	return took, trial.DoAll(ctx, guest, "fill", "pull", "plug", "compare", "outlasts_daemon", "pull", "plug", "compare", "others_untouched")
}
