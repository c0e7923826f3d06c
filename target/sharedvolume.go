package target

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/blockstore/block"
)

// sharedVolume is a volume or a snapshot that is open, or is being opened or closed. Volumes.mu
// guards it, except for the fields from device to err: these are set before opened is closed, and
// do not change afterwards.
type sharedVolume struct {
	volumes     *Volumes
	name        string // key in Volumes.shared
	path        string
	start       opener
	users       int           // including callers that wait for it to open
	opened      chan struct{} // closed when it is open, or could not be opened
	gone        chan struct{} // closed when it is closed
	closing     bool
	closeAtOnce bool        // close it with its last user
	timer       *time.Timer // closes it after idleTimeout without users

	device    block.Device
	info      block.VolumeInfo
	file      uint64 // id of the volume's file
	directory uint64 // id of a ploop disk's directory
	isFile    bool   // it was created through the mount
	err       error  // why it could not be opened

	closeErr error       // set before gone is closed
	loan     reserveLoan // needs no lock
}

// opener opens the device of a shared volume.
type opener func(context.Context, *sharedVolume) (block.Device, error)

// nameCheck reports whether a name still leads to a shared volume. After a forced deletion it may
// be another volume's, and the device learns that only with the next renewal of its lease.
type nameCheck func(context.Context, *sharedVolume) (bool, error)

// Open implements block.Catalog.
func (v *Volumes) Open(ctx context.Context, name string) (block.Device, block.VolumeInfo, error) {
	if d, ok := v.diskNamed(name); ok {
		return v.useDisk(ctx, name, d)
	}
	if f, ok, err := v.snapshotNamed(ctx, name); err != nil {
		return nil, block.VolumeInfo{}, err
	} else if ok {
		return v.useSnapshot(ctx, name, f)
	}
	path, ok := volumePath(name)
	if !ok {
		return nil, block.VolumeInfo{}, block.ErrNotFound
	}
	return v.use(ctx, name, path)
}

// use opens a volume of the namespace, or shares one that is open.
func (v *Volumes) use(ctx context.Context, name, path string) (block.Device, block.VolumeInfo, error) {
	return v.share(ctx, name, path, openVolume, keepsItsName)
}

// share is use for everything that can be opened. check is nil if the name is never reused.
func (v *Volumes) share(ctx context.Context, name, path string, start opener, check nameCheck) (block.Device, block.VolumeInfo, error) {
	for {
		e, role, err := v.join(name, path, start)
		if err != nil {
			return nil, block.VolumeInfo{}, err
		}
		if role == tooLate {
			if err := e.awaitGone(ctx); err != nil {
				return nil, block.VolumeInfo{}, err
			}
			continue
		}
		if err := e.awaitOpen(ctx); err != nil {
			return nil, block.VolumeInfo{}, err
		}
		usable := !block.IsDead(e.device)
		if usable && role == laterUser && check != nil {
			if usable, err = check(ctx, e); err != nil {
				e.leave()
				return nil, block.VolumeInfo{}, err
			}
		}
		if !usable {
			e.replace()
			e.leave()
			continue
		}
		info := e.info
		info.Size = e.device.Size()
		return &volumeHandle{Device: e.device, sharedVolume: e}, info, nil
	}
}

// userRole is the outcome of an attempt to join a shared volume.
type userRole int

const (
	tooLate   userRole = iota // the volume is closing
	firstUser                 // the volume is opened for this caller, so its name was resolved after the call
	laterUser
)

// join makes the caller a user of the shared volume. If there is none, it begins to open the
// volume.
func (v *Volumes) join(name, path string, start opener) (e *sharedVolume, role userRole, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.closed {
		return nil, tooLate, block.ErrClosed
	}
	e, role = v.shared[name], laterUser
	if e == nil {
		role = firstUser
		e = &sharedVolume{volumes: v, name: name, path: path, start: start, opened: make(chan struct{}), gone: make(chan struct{})}
		v.shared[name] = e
		go e.open()
	}
	if e.closing {
		return e, tooLate, nil
	}
	e.users++
	e.closeAtOnce = false
	if e.timer != nil {
		e.timer.Stop()
	}
	return e, role, nil
}

// keepsItsName is the nameCheck of a volume. It also passes on a new size, which the device would
// learn only with the next renewal of its lease, and which NBD clients ask for only once.
func keepsItsName(ctx context.Context, e *sharedVolume) (bool, error) {
	info, f, err := e.volumes.describe(ctx, e.name, e.path)
	if errors.Is(err, block.ErrNotFound) {
		return false, nil
	}
	same := f.GetId() == e.file
	if d, grows := e.device.(interface{ Grow(size int64) }); grows && same && err == nil {
		d.Grow(info.Size)
	}
	return same, err
}

// awaitOpen waits until the volume is open.
func (e *sharedVolume) awaitOpen(ctx context.Context) error {
	select {
	case <-e.opened:
		return e.err
	case <-ctx.Done():
		e.leave()
		return fmt.Errorf("%w: %w", ErrNotNow, ctx.Err())
	}
}

// awaitGone waits until the volume is closed and can be opened again.
func (e *sharedVolume) awaitGone(ctx context.Context) error {
	select {
	case <-e.gone:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrNotNow, ctx.Err())
	}
}

// open opens the volume for all callers that wait for it. It continues when a caller gives up, as
// others may have joined.
func (e *sharedVolume) open() {
	v := e.volumes
	ctx, cancel := context.WithTimeout(v.ctx, openTimeout)
	defer cancel()
	device, err := e.start(ctx, e)
	v.mu.Lock()
	defer v.mu.Unlock()
	e.device, e.err = device, err
	close(e.opened)
	if err != nil {
		e.forget()
		return
	}
	e.idle()
}

// openVolume opens the volume. It looks up the volume's description under the lease, so that the
// description is that of this file, and not of one that had the name before.
func openVolume(ctx context.Context, e *sharedVolume) (block.Device, error) {
	if err := e.volumes.checkImage(ctx, e); err != nil {
		return nil, err
	}
	device, err := e.volumes.open(ctx, e.path)
	if err != nil {
		return nil, explain(err)
	}
	info, f, err := e.volumes.describe(e.volumes.ctx, e.name, e.path) // a slow takeover may have used up ctx
	if l, ok := device.(leased); ok && err == nil {
		if file, _, _ := l.Lease(); file != 0 && file != f.Id {
			err = fmt.Errorf("%w: %s was replaced while it was being opened", ErrNotNow, e.path)
		}
	}
	if err != nil {
		return nil, errors.Join(err, device.Close())
	}
	if w, ok := device.(interface{ OnWanted(func()) (stop func()) }); ok {
		w.OnWanted(e.release)
	}
	info.ReadOnly = isAttachedReadOnly(device)
	e.info, e.file, e.isFile = info, f.Id, f.IsFile
	if f.Disk == "" {
		return device, nil
	}
	shown, err := e.volumes.showDisk(ctx, device, f.Disk)
	if err != nil {
		return nil, errors.Join(err, device.Close())
	}
	return shown, nil
}

// release closes the volume as soon as it has no users, because another client waits for the lease.
func (e *sharedVolume) release() {
	e.volumes.mu.Lock()
	defer e.volumes.mu.Unlock()
	e.closeAtOnce = true
	e.idle()
}

// release implements LUNs.Release for all volumes.
func (v *Volumes) release(ctx context.Context, name string, force bool) error {
	v.mu.Lock()
	e := v.shared[v.keyOf(name)]
	if e != nil {
		e.closeAtOnce = true
	}
	if e == nil || e.users > 0 && !force {
		v.mu.Unlock()
		return nil
	}
	if e.users > 0 && !e.closing && e.device != nil {
		e.closing = true
		go e.close()
	}
	e.idle()
	v.mu.Unlock()
	if err := e.awaitGone(ctx); err != nil {
		return err
	}
	return e.closeErr
}

// errInUse: a resource cannot move, because its next node could not open the volume.
var errInUse = errors.New("another client on this host has the volume open; disconnect that client or force the move")

// handOver closes a volume so that another node can open it. It fails if the volume is in use.
func (v *Volumes) handOver(ctx context.Context, name string) error {
	if err := v.release(ctx, name, false); err != nil {
		return err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if e := v.shared[v.keyOf(name)]; e != nil && e.users > 0 {
		return errInUse
	}
	return nil
}

// forget removes the volume from the catalog for good. The caller holds Volumes.mu.
func (e *sharedVolume) forget() {
	if e.volumes.shared[e.name] == e {
		delete(e.volumes.shared, e.name)
	}
	e.closing = true
	close(e.gone)
}

// replace frees the name for a new shared volume. This one is dead or deleted, and closes with its
// last user.
func (e *sharedVolume) replace() {
	v := e.volumes
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.shared[e.name] == e {
		delete(v.shared, e.name)
	}
}

// leave ends one use.
func (e *sharedVolume) leave() {
	e.volumes.mu.Lock()
	defer e.volumes.mu.Unlock()
	if e.users--; e.users < 0 {
		panic("target: volume closed more often than opened")
	}
	e.idle()
}

// idle has an unused volume closed after idleTimeout, or at once if there is no reason to keep it.
// The caller holds Volumes.mu.
func (e *sharedVolume) idle() {
	if e.users > 0 || e.closing || e.device == nil {
		return
	}
	after := idleTimeout
	if e.closeAtOnce || e.volumes.closed || e.volumes.shared[e.name] != e || isUsedElsewhere(e.device) {
		after = 0
	}
	if e.timer == nil {
		e.timer = time.AfterFunc(after, e.closeIdle)
	} else {
		e.timer.Reset(after)
	}
}

// closeIdle closes the volume if it still has no users.
func (e *sharedVolume) closeIdle() {
	e.volumes.mu.Lock()
	if e.users > 0 || e.closing {
		e.volumes.mu.Unlock()
		return
	}
	e.closing = true
	e.volumes.mu.Unlock()
	e.close()
}

// close closes the volume, which no caller can join any more.
func (e *sharedVolume) close() {
	err := e.device.Close()
	if errors.Is(err, block.ErrLostLease) {
		err = nil // the volume was removed, or another client has its lease: its users were told then, and nothing was left to close
	}
	e.volumes.mu.Lock()
	defer e.volumes.mu.Unlock()
	e.closeErr = err
	e.forget()
}

// Close closes all volumes, those in use after their last user has gone, and waits for that. It
// ends attempts to open volumes. It returns the errors of closing.
func (v *Volumes) Close() error {
	v.cancel()
	v.mu.Lock()
	v.closed = true
	all := make([]*sharedVolume, 0, len(v.shared))
	for _, e := range v.shared {
		all = append(all, e)
		e.idle()
	}
	v.mu.Unlock()
	var errs []error
	for _, e := range all {
		<-e.gone
		errs = append(errs, e.closeErr)
	}
	if v.node != nil {
		v.node.Close()
	}
	return errors.Join(errs...)
}

// volumeHandle is one user's access to a shared volume.
type volumeHandle struct {
	block.Device
	sharedVolume *sharedVolume
	once         sync.Once
	masked       atomic.Bool // set by watchMask
	stopWatch    func()      // nil: watchMask does not run
}

// Submit implements block.Device.
func (u *volumeHandle) Submit(batch []*block.Request) {
	if u.masked.Load() {
		for _, r := range batch {
			r.Err = errMasked
		}
		block.CompleteAll(batch)
		return
	}
	u.sharedVolume.loan.mark(batch)
	u.Device.Submit(batch)
}

// Close implements block.Device. It ends this use; the volume itself closes later.
func (u *volumeHandle) Close() error {
	if u.stopWatch != nil {
		u.stopWatch()
	}
	u.once.Do(u.sharedVolume.leave)
	return nil
}

// AtomicWrites implements block.AtomicWriter.
func (u *volumeHandle) AtomicWrites() block.Atomicity { return block.AtomicWrites(u.Device) }

// OnLoss implements block.Lossy.
func (u *volumeHandle) OnLoss(f func()) (stop func()) { return block.OnLoss(u.Device, f) }

// Unheard implements block.Lossy.
func (u *volumeHandle) Unheard() { block.Unheard(u.Device) }

// Resumed implements block.Lossy.
func (u *volumeHandle) Resumed() { block.Resumed(u.Device) }

// Join implements block.Shared.
func (u *volumeHandle) Join(ctx context.Context, c block.Connection) (leave func(), err error) {
	return block.Join(ctx, u.Device, c)
}

// OnSpace implements block.Thin.
func (u *volumeHandle) OnSpace(f func(block.Space)) (stop func()) {
	if u.sharedVolume.file == 0 { // it has more than one
		return func() {}
	}
	return u.sharedVolume.volumes.spaceMonitor.watch(u.sharedVolume.file, f)
}
