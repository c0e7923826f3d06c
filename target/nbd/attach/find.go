package attach

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"pstorage/internal/smallfile"
)

// noInstance is recorded for a device that is not there yet. Older versions of this program have
// recorded nothing.
const noInstance = "none"

// find returns the device that maps the volume. Kernels since 5.14 tell what a device maps. With
// older ones the record does, if the device is still the same.
func (h *Host) find(volume string) (index uint32, found bool, err error) {
	var noted Record
	if text, err := smallfile.Read(h.recordPath(volume), smallfile.DefaultLimit); err == nil {
		_ = json.Unmarshal(text, &noted) // an unreadable record has no effect
	}
	// The record is usually right, and a search for each volume would make List quadratic.
	if found, err := h.maps(noted.Index, volume, &noted); found || err != nil {
		return noted.Index, found, err
	}
	entries, err := os.ReadDir(h.Sysfs)
	if err != nil {
		return 0, false, err
	}
	for _, e := range entries {
		number, is := strings.CutPrefix(e.Name(), "nbd")
		n, err := strconv.ParseUint(number, 10, 32)
		if !is || err != nil {
			continue
		}
		if found, err := h.maps(uint32(n), volume, &noted); found || err != nil {
			return uint32(n), found, err
		}
	}
	return 0, false, nil
}

// maps reports whether a device maps the volume now.
func (h *Host) maps(index uint32, volume string, noted *Record) (bool, error) {
	ours, err := h.has(index, volume, noted)
	if err == nil && !ours {
		return false, nil
	}
	if up, upErr := h.Kernel.Connected(index); upErr != nil || up {
		return up, errors.Join(err, upErr)
	}
	return false, nil
}

// has reports whether a device maps the volume, or did last.
func (h *Host) has(index uint32, volume string, noted *Record) (bool, error) {
	name, err := os.ReadFile(filepath.Join(h.Sysfs, deviceName(index), "backend"))
	switch {
	case err == nil:
		return strings.TrimSpace(string(name)) == backend(volume), nil
	case !h.NoBackendName || noted.Volume != volume || noted.Index != index:
		return false, nil // most devices have no backend name
	case noted.Instance == "":
		return false, fmt.Errorf("%s: %w, and the device was mapped by an earlier version that did not record the volume "+
			"either; if %s is still this volume, unmount it, disconnect it with \"nbd-client -d %[3]s\", and map the "+
			"volume again",
			volume, ErrUnknown, h.devicePath(index))
	}
	instance, err := h.instance(index)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return instance == noted.Instance, err
}

// instance identifies a device among those that have its number one after the other. It is the
// inode of a file that the kernel creates with the device and removes at its end; sysfs does not
// reuse inode numbers.
func (h *Host) instance(index uint32) (string, error) {
	info, err := os.Stat(filepath.Join(h.Sysfs, deviceName(index), "pid"))
	if err != nil {
		return "", err
	}
	return strconv.FormatUint(info.Sys().(*syscall.Stat_t).Ino, 10), nil
}
