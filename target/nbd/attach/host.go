package attach

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"
	"golang.org/x/sys/unix"

	"pstorage/internal/lockfile"
	"pstorage/internal/retry"
	"pstorage/internal/smallfile"
)

// Host is the machine whose kernel maps exports.
type Host struct {
	Kernel Kernel
	Sysfs  string // /sys/block
	Dev    string // /dev
	Folder string // folder of the records
	Links  string // folder of the links named after volumes

	// NoBackendName says that the kernel does not tell which volume a device maps (before 5.14). The
	// record then has to.
	NoBackendName bool
	// Flush makes the data of a device durable if the device is not in use (FlushUnused). It runs in
	// another process, because this one could not end before the server has answered; nil: in this
	// process.
	Flush func(ctx context.Context, device string, readOnly bool) error
}

// Default folders of a Host.
const (
	DefaultSysfs  = "/sys/block"
	DefaultDev    = "/dev"
	DefaultFolder = "/run/pstorage/nbd"
	DefaultLinks  = "/dev/pstorage"
)

// Errors of a Host.
var (
	ErrMapped    = errors.New("already mapped")
	ErrNotMapped = errors.New("not mapped on this host")
	ErrInUse     = errors.New("the device is in use: it is mounted or open in a process")
	ErrUnknown   = errors.New("this kernel does not report which volume a device maps")
)

// Record says what a device maps.
type Record struct {
	Volume      string   `json:"volume"`
	Device      string   `json:"device"` // its path
	Index       uint32   `json:"index"`
	Servers     []string `json:"servers"`
	Connections int      `json:"connections"`
	ReadOnly    bool     `json:"read_only"`
	DeadTimeout int      `json:"timeout_seconds"` // how long requests wait without a connection
	Supervisor  int      `json:"keeper"`          // its process
	Sessions    []string `json:"sessions"`        // identities of the connections that the kernel has, or had
	Instance    string   `json:"instance"`        // identifies the device among those that have its number one after the other (Host.instance)
	// VolumeID is the ID of the mapped volume, or zero if no server has reported it.
	VolumeID uuid.UUID `json:"volume_id,omitzero"`
	// Contents is nbd.Export.Contents of the mapped volume.
	Contents uint64 `json:"contents,omitzero"`
}

// Status describes a mapped device.
type Status struct {
	Record
	Size int64 `json:"size"` // bytes
	Kept bool  `json:"kept"` // a supervisor looks after its connections
}

// backend returns the kernel's name for a volume's device.
func backend(volume string) string { return "pstorage:" + volume }

func (h *Host) recordPath(volume string) string {
	return filepath.Join(h.Folder, url.PathEscape(volume)+".json")
}

func (h *Host) lockPath(volume string) string {
	return filepath.Join(h.Folder, url.PathEscape(volume)+".lock")
}

func (h *Host) devicePath(index uint32) string { return filepath.Join(h.Dev, deviceName(index)) }

func deviceName(index uint32) string { return fmt.Sprintf("nbd%d", index) }

// size returns the size of a device in bytes.
func (h *Host) size(index uint32) (int64, error) {
	text, err := os.ReadFile(filepath.Join(h.Sysfs, deviceName(index), "size"))
	if err != nil {
		return 0, err
	}
	sectors, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	return sectors * 512, err
}

// readOnly reports whether a device refuses writes.
func (h *Host) readOnly(index uint32) (bool, error) {
	text, err := os.ReadFile(filepath.Join(h.Sysfs, deviceName(index), "ro"))
	return strings.TrimSpace(string(text)) == "1", err
}

// lockTimeout is how long to wait for a volume's lock or its device, which other processes take for
// an instant to test them.
const lockTimeout = 100 * time.Millisecond

// lock makes the caller the supervisor of a volume for as long as the file is open.
func (h *Host) lock(volume string) (*os.File, error) {
	if err := os.MkdirAll(h.Folder, 0o755); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(h.lockPath(volume), os.O_RDWR|os.O_CREATE, 0o644)
	if errors.Is(err, unix.EROFS) {
		f, err = os.Open(h.lockPath(volume))
	}
	if err != nil {
		return nil, err
	}
	if err := lockfile.Await(context.Background(), f, lockTimeout); err != nil {
		f.Close()
		if errors.Is(err, lockfile.ErrHeld) {
			return nil, fmt.Errorf("%s: %w by another process", volume, ErrMapped)
		}
		return nil, fmt.Errorf("%s: %w", h.lockPath(volume), err)
	}
	return f, nil
}

// List returns the mapped devices.
func (h *Host) List() (all []Status, err error) {
	names, err := filepath.Glob(filepath.Join(h.Folder, "*.json"))
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		s, ok, err := h.status(name)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		if ok {
			all = append(all, s)
		}
	}
	return all, nil
}

// IsMapped reports whether List has a volume, without reading the records of the others.
func (h *Host) IsMapped(volume string) (bool, error) {
	_, ok, err := h.status(h.recordPath(volume))
	return ok, err
}

func (h *Host) status(record string) (s Status, ok bool, err error) {
	text, err := smallfile.Read(record, smallfile.DefaultLimit)
	if errors.Is(err, fs.ErrNotExist) {
		return s, false, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &s.Record)
	}
	if err != nil {
		return s, false, err
	}
	index, found, err := h.find(s.Volume)
	if err != nil || !found {
		return s, false, err
	}
	s.Index, s.Device = index, h.devicePath(index)
	s.Kept = h.supervised(s.Volume)
	s.Size, err = h.size(index)
	return s, true, err
}

// supervised reports whether a volume has a supervisor.
func (h *Host) supervised(volume string) bool {
	_, held := lockfile.Held(h.lockPath(volume))
	return held
}

// Unmap ends a device and its supervisor. name is the volume, the device's path or a link. Without
// force it flushes everything written first, and refuses a device that is in use.
func (h *Host) Unmap(ctx context.Context, name string, force bool) (Status, error) {
	all, err := h.List()
	if err != nil {
		return Status{}, err
	}
	for _, s := range all {
		if name != s.Volume && name != s.Device && !slices.Contains(h.linkPaths(s.Volume), name) {
			continue
		}
		if !force {
			if err := h.flush(ctx, s); err != nil {
				return s, err
			}
		}
		err := h.Disconnect(ctx, s)
		if err == nil {
			h.awaitSupervisor(ctx, s.Volume)
		}
		return s, err
	}
	return Status{}, fmt.Errorf("%s: %w", name, ErrNotMapped)
}

func (h *Host) flush(ctx context.Context, s Status) error {
	if h.Flush != nil {
		return h.Flush(ctx, s.Device, s.ReadOnly)
	}
	return FlushUnused(s.Device, s.ReadOnly)
}

// FlushUnused makes the data of a device durable if the device is not in use. It waits for a server
// as long as the device does, and no signal ends that.
func FlushUnused(path string, readOnly bool) error {
	mode := os.O_RDWR
	if readOnly {
		mode = os.O_RDONLY
	}
	f, err := os.OpenFile(path, mode, 0)
	if err != nil {
		return err
	}
	if err = checkUnused(path); err == nil && !readOnly {
		if err = f.Sync(); err == nil {
			err = checkUnused(path) // another program may have opened it meanwhile, as the flush can take long
		}
	}
	return errors.Join(err, f.Close())
}

// checkUnused returns an error if a device is mounted, or if a program has opened it exclusively.
// Another call of checkUnused also has it open exclusively for an instant, so it tries several
// times.
func checkUnused(path string) error {
	for end := time.Now().Add(lockTimeout); time.Now().Before(end); time.Sleep(time.Millisecond) {
		f, err := os.OpenFile(path, os.O_RDONLY|unix.O_EXCL, 0)
		if err == nil {
			return f.Close()
		}
		if !errors.Is(err, unix.EBUSY) {
			return err
		}
	}
	return fmt.Errorf("%s: %w", path, ErrInUse)
}

const (
	endTimeout = 30 * time.Second
	pollEnds   = 20 * time.Millisecond
)

// Disconnect ends a device without a flush, and waits until it is gone.
func (h *Host) Disconnect(ctx context.Context, s Status) error {
	ctx, cancel := context.WithTimeout(ctx, endTimeout)
	defer cancel()
	if err := h.Kernel.Disconnect(s.Index); err != nil {
		return err
	}
	for {
		if up, err := h.Kernel.Connected(s.Index); err != nil || !up {
			return errors.Join(err, h.forget(s.Volume))
		}
		if !retry.Wait(ctx.Done(), pollEnds) {
			return fmt.Errorf("%s: the kernel has not released the device: %w", s.Device, ctx.Err())
		}
	}
}

// awaitSupervisor waits until the supervisor of an unmapped device has ended. Until then the volume
// cannot be mapped again. A supervisor that is trying to reach a server may take longer than this
// waits.
func (h *Host) awaitSupervisor(ctx context.Context, volume string) {
	ctx, cancel := context.WithTimeout(ctx, 5*checkInterval)
	defer cancel()
	for h.supervised(volume) && ctx.Err() == nil {
		time.Sleep(pollEnds)
	}
}

// forget removes the record and the links of a device that is gone.
func (h *Host) forget(volume string) error {
	_ = os.Remove(h.sparePath(volume)) // a leftover names only connections that have ended
	err := os.Remove(h.recordPath(volume))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return errors.Join(h.unlink(volume), err)
}
