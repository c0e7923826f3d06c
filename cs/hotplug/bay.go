package hotplug

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"pstorage/cs"
	"pstorage/cs/drive"
	"pstorage/internal/gate"
	"pstorage/internal/retry"
)

const (
	// settleDelay lets udev's rules claim a new disk first, for multipath, LVM or an array.
	settleDelay = time.Second
	// retryInterval is the pause after a failure, such as a cluster that does not answer.
	retryInterval = 5 * time.Second
	// busyTries is how often a disk is tried that is in use: others may only be examining it.
	busyTries = 3
)

// bay is one disk, from when it is plugged in until it is pulled.
type bay struct {
	*Daemon
	disk drive.Disk
	log  *slog.Logger
	dir  string // where the disk is mounted; empty: not yet
}

func (d *Daemon) newBay(disk drive.Disk) *bay {
	return &bay{Daemon: d, disk: disk, log: d.Log.With("disk", disk.Path())}
}

// tend brings the disk into service, and takes it out when it is pulled.
func (b *bay) tend(ctx context.Context) {
	b.log.Info("disk detected", "model", b.disk.Model(), "bytes", b.disk.Size())
	defer b.vacate()
	b.resume()
	b.persist(ctx)
	<-ctx.Done()
	if !errors.Is(context.Cause(ctx), errPulled) {
		return
	}
	b.log.Info("disk removed")
	if b.dir != "" {
		b.release(b.dir, b.log)
	}
}

// resume takes over the mount of an earlier daemon at once, in case the disk is pulled before it
// has been examined.
func (b *bay) resume() {
	mounts, _ := b.disk.Mounts() // examine looks again, and reports errors
	for _, m := range mounts {
		if b.Config.owns(m.Dir) {
			_ = b.occupy(m.Dir) // so does mount
		}
	}
}

// persist tries until the disk serves, or it is clear that it has to be left alone.
func (b *bay) persist(ctx context.Context) {
	var busy int
	var logged string
	withdraw := func() {}
	defer func() { withdraw() }()
	for wait := settleDelay; retry.Sleep(ctx, wait) == nil; wait = retryInterval {
		err := b.serve(ctx)
		if errors.Is(err, drive.ErrInUse) {
			busy++
		}
		switch {
		case err == nil, ctx.Err() != nil:
			return
		case isRefusal(err) || busy == busyTries:
			b.log.Info("ignoring the disk", "reason", err)
			return
		case err.Error() != logged && !errors.Is(err, drive.ErrInUse):
			logged = err.Error()
			b.log.Warn("cannot bring the disk into service; retrying", "error", err)
			withdraw()
			withdraw = b.announce(ctx, err)
		}
	}
}

// announce reports a failure that is an obstacle, until withdraw is called.
func (b *bay) announce(ctx context.Context, failure error) (withdraw func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	if _, is := errors.AsType[obstacle](failure); is {
		running.Go(func() { b.Announce(ctx, b.disk.Path(), failure) })
	}
	return func() { cancel(); running.Wait() }
}

// serve takes the steps that are left: format, mount, create the chunk server, start it.
func (b *bay) serve(ctx context.Context) error {
	if err := b.mount(ctx); err != nil {
		return err
	}
	folder, id, err := b.findServer(ctx, b.dir)
	if isRefusal(err) {
		return errors.Join(err, b.giveBack())
	}
	if err != nil {
		return err
	}
	server := filepath.Join(b.dir, folder)
	if id == nil {
		if id, err = b.create(ctx, server); err != nil {
			return err
		}
	}
	if err := b.Cluster.Record(id.Server, server); err != nil {
		return err
	}
	if err := b.Runner.Start(server); err != nil {
		return err
	}
	b.log.Info("chunk server started", "id", id.Server, "dir", server)
	return nil
}

func (b *bay) create(ctx context.Context, server string) (*cs.Identity, error) {
	if !b.Config.owns(b.dir) {
		defer b.vacate()
		return nil, refusef("it contains no chunk server and is already mounted at %s", b.dir)
	}
	if err := b.Cluster.Create(ctx, server); err != nil {
		return nil, err
	}
	id, err := cs.LoadIdentity(server)
	if err == nil {
		b.log.Info("chunk server created", "id", id.Server, "tier", b.Config.Tier)
	}
	return &id, err
}

// giveBack leaves a mounted disk as it was found.
func (b *bay) giveBack() error {
	defer b.vacate()
	if b.Config.owns(b.dir) {
		return b.unmount(b.dir)
	}
	return nil
}

// mount sets b.dir. It formats the disk first if that is empty.
func (b *bay) mount(ctx context.Context) error {
	p, err := b.examine(ctx)
	if err != nil {
		return err
	}
	if p.mounted != "" {
		return b.occupy(p.mounted)
	}
	defer p.claim.Release()
	if p.format {
		if p.volume, err = b.format(ctx, p.claim); err != nil {
			return err
		}
	}
	dir := filepath.Join(b.Config.MountPath, p.volume.UUID)
	if !b.Config.owns(dir) {
		return refusef("its file system has an invalid UUID: %q", p.volume.UUID)
	}
	if _, present, _ := drive.MountState(dir); present { // Mount reports an error
		return refusef("it is a copy of the disk that is mounted at %s", dir)
	}
	if !p.format {
		if err := b.MayMount(ctx, p.claim, p.volume, slices.Contains(b.leftovers, dir)); err != nil {
			return err
		}
	}
	if p.claim.Owner, err = b.Owner(); err != nil {
		return err
	}
	if err := b.occupy(dir); err != nil {
		return err
	}
	if err := p.claim.Mount(ctx, p.volume, dir); err != nil {
		b.vacate()
		return err
	}
	b.log.Info("disk mounted", "dir", dir)
	return nil
}

func (b *bay) format(ctx context.Context, claim *drive.Claim) (drive.Volume, error) {
	permit, err := gate.Open(ctx, claim.Subject(), claim.Empty())
	if err != nil {
		return drive.Volume{}, err
	}
	v, _, err := claim.Prepare(ctx, permit, drive.Options{
		Filesystem: b.Config.Filesystem, Name: drive.HotplugName, Keys: claim.Keys,
		Progress: func(step string) { b.log.Info(step) },
	})
	return v, err
}

// occupy makes a mount point this bay's. A disk may return under another name while the bay of its
// old name still stops its chunk server, and that bay must not meet the new mount.
func (b *bay) occupy(dir string) error {
	if dir == b.dir {
		return nil
	}
	b.vacate()
	if other, taken := b.occupied.LoadOrStore(dir, b.disk.Path()); taken {
		return fmt.Errorf("%s is still the mount point of %s", dir, other)
	}
	b.dir = dir
	return nil
}

func (b *bay) vacate() {
	b.occupied.Delete(b.dir)
	b.dir = ""
}
