package systemd

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
)

// Disk returns the unit that unlocks a disk and mounts it at a directory.
func Disk(dir string) string { return "pstorage-disk@" + escapePath(dir) + ".service" }

// Enable enables units, starts them, and waits until their daemons are ready.
func Enable(ctx context.Context, units ...string) error {
	_, err := systemctl(ctx, append([]string{"enable", "--now"}, units...)...)
	return err
}

// EnableAtBoot enables a unit without starting it.
func EnableAtBoot(ctx context.Context, unit string) error {
	_, err := systemctl(ctx, "enable", unit)
	return err
}

// GenerateDisks writes drop-ins to a generator's directory, by which the disks with these mount
// points are mounted at boot, and whenever a daemon starts that may need them. No daemon requires a
// disk, so one that is missing or locked stops only the servers on it.
func GenerateDisks(dir string, mounts []string) error {
	var units []string
	var errs []error
	for _, mount := range mounts {
		if unit := Disk(mount); len(unit) <= longestUnit {
			units = append(units, unit)
		} else {
			errs = append(errs, fmt.Errorf("%s: the path is too long for a systemd unit name", mount))
		}
	}
	if len(units) == 0 {
		return errors.Join(errs...)
	}
	wants, after := "Wants="+strings.Join(units, " ")+"\n", "After="+strings.Join(units, " ")+"\n"
	for unit, text := range map[string]string{
		"multi-user.target": wants, MetadataServer: wants + after, "pstorage-csd@.service": wants + after,
		FrontEnds: after, "pstorage-mount@.service": after,
	} {
		errs = append(errs, writeFile(filepath.Join(dir, unit+".d", "00-pstorage-disks.conf"), "/etc/pstorage/disks.list", "[Unit]\n"+text))
	}
	return errors.Join(errs...)
}
