package systemd

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
)

// daemonUnit matches the control group of a unit that runs one of the cluster's daemons.
var daemonUnit = regexp.MustCompile(`(?m)/(pstorage-(?:mdsd|targetd|hotplugd|csd@[^/\n]+|mount@[^/\n]+)\.service)$`)

// OwnUnit returns the pstorage unit that this process belongs to, or "".
func OwnUnit() string {
	groups, _ := os.ReadFile("/proc/self/cgroup") // without it, there is no systemd
	return unitIn(string(groups))
}

func unitIn(groups string) string {
	if found := daemonUnit.FindStringSubmatch(groups); found != nil {
		return found[1]
	}
	return ""
}

// BeginStop has this process's unit stopped, and does not wait for that.
func BeginStop(ctx context.Context, unit string) error {
	_, err := systemctl(ctx, "stop", "--no-block", unit)
	// systemctl belongs to the unit, so the stop may terminate it before it exits.
	if exit, failed := errors.AsType[*exec.ExitError](err); failed && exit.Sys().(syscall.WaitStatus).Signal() == syscall.SIGTERM {
		return nil
	}
	return err
}

// InDiskUnit reports whether this process belongs to the unit of a disk.
func InDiskUnit() bool {
	groups, _ := os.ReadFile("/proc/self/cgroup") // without it, there is no systemd
	return strings.Contains(string(groups), "/pstorage-disk@")
}
