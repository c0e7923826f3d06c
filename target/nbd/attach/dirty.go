package attach

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

const (
	// maxDirtyRatio is a device's share of the dirty pages that the host allows, in percent.
	maxDirtyRatio     = "10"
	defaultDirtyRatio = "100"
)

// limitDirtyPages keeps a device from using up the host's allowance of dirty pages. Otherwise, a
// device whose writes wait would throttle every program that writes to another disk. It keeps a
// limit that the administrator has set. Before Linux 6.2, the limit cannot be made strict, and only
// slows the device's writers down.
func (h *Host) limitDirtyPages(index uint32) error {
	directory := filepath.Join(h.Sysfs, deviceName(index), "bdi")
	ratio, err := os.ReadFile(filepath.Join(directory, "max_ratio"))
	if err == nil && strings.TrimSpace(string(ratio)) == defaultDirtyRatio {
		err = writeAttribute(filepath.Join(directory, "max_ratio"), maxDirtyRatio)
		if err == nil {
			err = writeAttribute(filepath.Join(directory, "strict_limit"), "1")
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// writeAttribute writes to a file in sysfs, without an attempt to create it.
func writeAttribute(path, value string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_TRUNC, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(value)
	return errors.Join(err, f.Close())
}
