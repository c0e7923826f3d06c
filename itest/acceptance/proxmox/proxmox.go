package proxmox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/proxmox"
)

const proxmoxPlugin = "admin/proxmox"

// proxmox drives the storage plugin through the pvesm and PVE::Storage of each given version.
func (j *runner) proxmox(ctx context.Context) (string, error) {
	if j.ProxmoxSources == "" {
		return "", errors.New("name the directories with the modules of Proxmox VE with -proxmox (see docs/internals/proxmox.md)")
	}
	if err := proxmox.Available(); err != nil {
		return "", err
	}
	wanted, err := regexp.Compile(j.Kinds)
	if err != nil {
		return "", err
	}
	scenarios := slices.Concat([]proxmox.Scenario{proxmox.Commands}, proxmox.Scenarios, proxmox.Faults, proxmox.Extremes)
	scenarios = slices.DeleteFunc(scenarios, func(s proxmox.Scenario) bool { return !wanted.MatchString(s.Name) })
	if len(scenarios) == 0 {
		return "", fmt.Errorf("no scenario matches %q", j.Kinds)
	}
	for source := range strings.SplitSeq(j.ProxmoxSources, ",") {
		for _, scenario := range scenarios {
			began := time.Now()
			if err := j.proxmoxScenario(ctx, source, scenario); err != nil {
				return "", fmt.Errorf("%s: %s: %w", source, scenario.Name, err)
			}
			fmt.Printf("      %s: %s passed in %.0f s\n", source, scenario.Name, time.Since(began).Seconds())
		}
	}
	return "the scenarios passed on two hosts, with the data compared", nil
}

func (j *runner) proxmoxScenario(ctx context.Context, source string, scenario proxmox.Scenario) (err error) {
	o := proxmox.Options{Binary: j.Binary}
	if o.Source, err = filepath.Abs(source); err != nil {
		return err
	}
	if o.Plugin, err = filepath.Abs(proxmoxPlugin); err != nil {
		return err
	}
	if o.Dir, err = os.MkdirTemp(j.Dir, scenario.Name+"-"); err != nil {
		return err
	}
	return scenario.Run(ctx, o)
}

// proxmoxKernel runs the plugin in a guest with the real NBD driver, systemd, udev and LVM.
func (j *runner) proxmoxKernel(ctx context.Context) (string, error) {
	archive := filepath.Join(j.Dir, "files.tar")
	if out, err := exec.CommandContext(ctx, "tar", "-cf", archive, proxmoxPlugin, "itest/harness/proxmox/files").CombinedOutput(); err != nil {
		return "", fmt.Errorf("tar: %w: %s", err, out)
	}
	program := filepath.Join(j.Dir, "pstorage")
	if err := os.Symlink(j.Binary, program); err != nil {
		return "", err
	}
	// Proxmox VE 8 is based on bookworm, so older releases do not matter.
	releases := slices.DeleteFunc(strings.Split(j.Debian, ","), func(release string) bool { return strings.HasPrefix(release, "bullseye") })
	if len(releases) == 0 {
		return "", errors.New("the plugin requires bookworm or a later release")
	}
	for _, release := range releases {
		guest := exec.CommandContext(ctx, "unshare", "-n", trial.GuestScript, "run", "-f", program, "-f", archive, "itest/acceptance/guest/proxmox.sh")
		guest.Env = append(os.Environ(), trial.GuestDebian+"="+release, "GUEST_PACKAGES=perl,libjson-perl,lvm2,systemd", "GUEST_MEMORY=1536", "GUEST_LIMIT=900")
		if out, err := guest.CombinedOutput(); err != nil {
			return "", fmt.Errorf("%s: %w: %s", release, err, out)
		}
	}
	return "map, resize, snapshot, fence, LVM filter and shutdown order on " + strings.Join(releases, " and "), nil
}
