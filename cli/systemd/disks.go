package systemd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// Disk returns the unit that unlocks a disk and mounts it at a directory.
func Disk(dir string) string { return "pstorage-disk@" + escapePath(dir) + ".service" }

// Enable enables units, starts them, and waits until their daemons are ready.
func Enable(ctx context.Context, units ...string) error {
	_, err := systemctl(ctx, append([]string{"enable", "--now"}, units...)...)
	return err
}

// Disable stops units, and keeps them from starting at boot.
func Disable(ctx context.Context, units ...string) error {
	_, err := systemctl(ctx, append([]string{"disable", "--now"}, units...)...)
	return err
}

// EnableAtBoot enables a unit without starting it.
func EnableAtBoot(ctx context.Context, unit string) error {
	_, err := systemctl(ctx, "enable", unit)
	return err
}

// GenerateDisks writes drop-ins to a generator's directory, by which disks are mounted at boot, and
// whenever a server on them starts. users has the units of those servers, by mount point. No daemon
// requires a disk, so one that is missing or locked stops only the servers on it.
func GenerateDisks(dir string, users map[string][]string) error {
	var units []string
	var errs []error
	write := func(unit, name, line string) {
		errs = append(errs, writeFile(filepath.Join(dir, unit+".d", name), "/etc/pstorage/disks.list", "[Unit]\n"+line+"\n"))
	}
	for _, mount := range slices.Sorted(maps.Keys(users)) {
		unit := Disk(mount)
		if len(unit) > longestUnit {
			errs = append(errs, fmt.Errorf("%s: the path is too long for a systemd unit name", mount))
			continue
		}
		units = append(units, unit)
		for _, user := range users[mount] {
			write(user, "00-pstorage-disk.conf", "Wants="+unit)
		}
	}
	if all := strings.Join(units, " "); all != "" {
		write("multi-user.target", "00-pstorage-disks.conf", "Wants="+all)
		// Journals and caches can be on any disk.
		for _, daemon := range []string{MetadataServer, "pstorage-csd@.service", FrontEnds, "pstorage-mount@.service"} {
			write(daemon, "01-pstorage-disks.conf", "After="+all)
		}
	}
	return errors.Join(errs...)
}
