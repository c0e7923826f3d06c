package hotplug

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"

	"pstorage/cs/drive"
	"pstorage/cs/luks"
)

// pollInterval is how often the disks are compared without a uevent. Udev makes its links after the
// kernel's event, and a disk can go offline without one.
const pollInterval = 2 * time.Second

// errPulled ends the context of a disk that is gone.
var errPulled = errors.New("the disk was removed")

// Cluster is what the daemon needs of the cluster, and of this host's records of it.
type Cluster interface {
	// ID returns the cluster's identity, which tells it from another one with its name.
	ID(ctx context.Context) ([]byte, error)
	// Create makes a chunk server in a folder. After a failure it may be called again.
	Create(ctx context.Context, dir string) error
	// Record adds a chunk server to the list of this host's servers, unless it is there.
	Record(id uint32, dir string) error
	// Forget takes the chunk server in a folder out of that list, if it is there.
	Forget(dir string) error
}

// Daemon looks after the disks of a host.
type Daemon struct {
	Config  Config
	Cluster Cluster
	Runner  Runner
	Fstab   drive.Fstab // a disk that it names is not formatted
	Log     *slog.Logger
	// Keys returns the disk key, or none if the host does not encrypt.
	Keys func(context.Context) (luks.Ring, error)
	// Announce reports, until the context ends, that a disk lacks its key or has a clone.
	Announce func(ctx context.Context, device string, reason error)
	// MayMount fails if another host may have a volume mounted. wasMounted says that this host had
	// it mounted when it went down.
	MayMount func(ctx context.Context, claim *drive.Claim, v drive.Volume, wasMounted bool) error
	// Owner returns what this host records on the disks that it mounts.
	Owner func() (drive.Owner, error)

	leftovers []string // mount points that existed when the daemon started
	occupied  sync.Map // the path of the disk for each mount point that a bay has
}

// tended is a disk that has a goroutine.
type tended struct {
	instance string
	pull     context.CancelCauseFunc
	done     chan struct{}
}

// Run serves disks until the context ends. It calls ready when it watches them. Disks stay mounted
// afterwards.
func (d *Daemon) Run(ctx context.Context, ready func()) (err error) {
	if !d.Config.Enabled {
		return errors.New("hot plugging is not enabled")
	}
	if err := os.MkdirAll(d.Config.MountPath, 0o755); err != nil {
		return err
	}
	if d.Config.MountPath, err = filepath.EvalSymlinks(d.Config.MountPath); err != nil { // as the kernel lists mounts
		return err
	}
	changed, err := watchUevents(ctx)
	if err != nil {
		return err
	}
	ready()
	d.releaseLeftovers()
	var goroutines sync.WaitGroup
	defer goroutines.Wait()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	known := map[drive.Disk]*tended{}
	for {
		d.compare(ctx, known, &goroutines)
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-tick.C:
		}
	}
}

// compare ends the goroutines of disks that are gone, and starts those of new ones. A disk that
// returns under its old name waits until the old goroutine is done.
func (d *Daemon) compare(ctx context.Context, known map[drive.Disk]*tended, goroutines *sync.WaitGroup) {
	present, err := drive.List()
	if err != nil {
		d.Log.Error("cannot list disks", "error", err)
		return
	}
	for disk, t := range known {
		if !slices.Contains(present, disk) || disk.Instance() != t.instance {
			t.pull(errPulled)
		}
		select {
		case <-t.done:
			delete(known, disk)
		default:
		}
	}
	for _, disk := range d.Config.selected(present) {
		if known[disk] != nil || ctx.Err() != nil {
			continue
		}
		ctx, pull := context.WithCancelCause(ctx)
		t := &tended{disk.Instance(), pull, make(chan struct{})}
		known[disk] = t
		b := d.newBay(disk)
		goroutines.Go(func() {
			defer close(t.done)
			b.tend(ctx)
		})
	}
}

// releaseLeftovers releases the mount points of disks that were pulled while the daemon, or the
// host, was down.
func (d *Daemon) releaseLeftovers() {
	entries, err := os.ReadDir(d.Config.MountPath)
	if err != nil {
		d.Log.Error("cannot list mount points", "error", err)
	}
	for _, entry := range entries {
		dir := filepath.Join(d.Config.MountPath, entry.Name())
		if !d.Config.owns(dir) {
			continue
		}
		if _, present, err := drive.MountState(dir); err == nil && !present {
			d.leftovers = append(d.leftovers, dir)
			d.release(dir, d.Log)
		}
	}
}

// Awaits reports whether a chunk server's folder is on a disk that the daemon has yet to mount.
func (c Config) Awaits(server string) bool {
	if path, err := filepath.EvalSymlinks(c.MountPath); err == nil {
		c.MountPath = path
	}
	_, err := os.Stat(server)
	return err != nil && (c.owns(server) || c.owns(filepath.Dir(server)))
}

// Manages reports whether the daemon mounts a disk with this content.
func (c Config) Manages(d drive.Disk, content drive.Content) bool {
	return c.Enabled && IsLabelled(content) && c.Selects(d)
}

// Selects reports whether the daemon would examine a disk if it were enabled.
func (c Config) Selects(d drive.Disk) bool { return len(c.selected([]drive.Disk{d})) > 0 }

// IsLabelled reports whether a disk has a volume that is meant for hot plugging.
func IsLabelled(content drive.Content) bool {
	_, found := labelled(content)
	return found
}

// owns reports whether a mount point is one that the daemon makes.
func (c Config) owns(dir string) bool {
	return filepath.Dir(dir) == c.MountPath && uuid.Validate(filepath.Base(dir)) == nil
}
