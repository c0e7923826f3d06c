package packages

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// diskSize is the capacity of each loop disk, in bytes.
const diskSize = 8 << 30

// addDisk gives a machine that is off an empty disk: a sparse file behind a loop device.
func (m *machine) addDisk(ctx context.Context) error {
	file := fmt.Sprintf("%s.disk%d", m.root, len(m.disks))
	if err := errors.Join(os.WriteFile(file, nil, 0o600), os.Truncate(file, diskSize)); err != nil {
		return err
	}
	device, err := exec.CommandContext(ctx, "losetup", "--find", "--show", "--partscan", file).Output()
	if err != nil {
		return fmt.Errorf("losetup %s: %w", file, err)
	}
	m.disks = append(m.disks, strings.TrimSpace(string(device)))
	return nil
}

// diskOptions returns the options of systemd-nspawn that show the machine its disks.
func (m *machine) diskOptions() (options []string) {
	if len(m.disks) > 0 { // pstorage inspects a used disk through a read-only loop device
		options = append(options, "--bind=/dev/loop-control")
	}
	for _, device := range m.disks {
		options = append(options, "--bind="+device)
	}
	return options
}

// detachDisks also clears the immutable flag of the mount points, so that the root can be deleted.
func (m *machine) detachDisks() (err error) {
	mounts, _ := filepath.Glob(m.path("pstorage/pcs1-????????")) // the pattern is good
	for _, dir := range mounts {
		_ = run(context.Background(), "chattr", "-i", dir) // not every file system has the flag
	}
	for _, device := range m.disks {
		err = errors.Join(err, run(context.Background(), "losetup", "--detach", device))
	}
	m.disks = nil
	return err
}

// lastDisk returns the ID of the machine's newest chunk server.
func (m *machine) lastDisk(ctx context.Context) (string, error) {
	out, err := m.run(ctx, `awk '$1 == "cs" { id = $2 } END { print id }' /etc/pstorage/clusters/pcs1/services.list`)
	return strings.TrimSpace(out), err
}

// hasDisks checks how many disks are mounted, are listed for the next boot, and have a chunk
// server.
func (m *machine) hasDisks(ctx context.Context, n int) error {
	_, err := m.run(ctx, fmt.Sprintf(`[ $(grep -c ' /pstorage/pcs1-' /proc/mounts) = %[1]d ]
		[ $(grep -c '^pcs1 ' /etc/pstorage/disks.list) = %[1]d ]
		[ $(grep -c '^cs ' /etc/pstorage/clusters/pcs1/services.list) = %[1]d ]
		[ $(pgrep -cf '^/usr/bin/pstorage .*csd ') = %[1]d ]`, n))
	return err
}
