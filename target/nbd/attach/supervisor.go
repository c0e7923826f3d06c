package attach

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"pstorage/internal/retry"
	"pstorage/target/nbd"
)

const (
	// checkInterval is how often a supervisor checks its device after an event, while it has something
	// to retry, or if it receives no events.
	checkInterval = time.Second
	// idleCheckInterval applies otherwise. It is long because a host can have 2,000 supervisors.
	idleCheckInterval = 30 * time.Second
	// The pauses between attempts to reach a server.
	firstPause, longestPause = 100 * time.Millisecond, 2 * time.Second
)

// Mapping says what to map, and how.
type Mapping struct {
	Volume      string   // name of the export
	Servers     []string // HOST:PORT or unix:PATH, in order of preference
	Connections int      // 1 if the export does not allow several
	DeadTimeout time.Duration
	Log         *slog.Logger
	// Verify, if set, approves each reconnection. It returns ErrFenced if the device must end, and
	// another error if that is not known yet.
	Verify func(context.Context) error
}

// supervisor looks after a device's connections.
type supervisor struct {
	*Host
	want   Mapping
	device Device
	index  uint32
	record Record
	log    *slog.Logger
	held   *os.File // the volume's lock
	conns  kernelConns
	newest atomic.Pointer[kernelConn] // nil: no connection in this process
	volume atomic.Pointer[nbd.Export] // the export in the record, for the size lookups
	bytes  int64                      // last known size of the volume, which the device may not have yet

	found       bool            // the device was mapped already
	incomplete  bool            // the device was created with closed sockets (connectSerially)
	unsaved     bool            // the record could not be written
	reconnected time.Time       // when a connection was last replaced
	outgrown    time.Time       // since when the volume is larger than the device; zero: it is not
	linked      map[string]bool // the partitions that have links; nil: unknown
}

// Map maps a volume to a device, or takes over a device that has lost its supervisor. Then it calls
// ready, and looks after the device until the device is unmapped. When ctx ends, the device stays
// mapped, without a supervisor. Map returns nil in both cases. If access to the volume is revoked,
// Map ends the device and returns ErrFenced.
func (h *Host) Map(ctx context.Context, want Mapping, ready func(Record)) error {
	k := &supervisor{Host: h, want: want, log: want.Log.With("volume", want.Volume)}
	lock, err := h.lock(want.Volume)
	if err != nil {
		return err
	}
	k.held = lock
	defer func() { k.held.Close() }()
	defer k.conns.close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := k.begin(ctx); err != nil {
		return err
	}
	dead, err := h.Kernel.Dead(ctx, k.index) // keep finds the connections that have ended before
	if err != nil {
		return k.undo(ctx, err)
	}
	if err := k.limitDirtyPages(k.index); err != nil {
		k.log.Warn("cannot limit the dirty pages of the device", "error", err)
	}
	ready(k.record)
	return k.keep(ctx, dead, k.watchSize(ctx))
}

// begin finds the volume's device, or makes it.
func (k *supervisor) begin(ctx context.Context) error {
	k.restore()
	k.device.Backend, k.device.DeadTimeout = backend(k.want.Volume), k.want.DeadTimeout
	var index uint32
	var err error
	if index, k.found, err = k.find(k.want.Volume); err != nil {
		return err
	}
	if k.found {
		err = k.adopt(index)
	} else if err = k.connect(ctx); err != nil {
		err = errors.Join(err, k.forget(k.want.Volume))
	}
	if err != nil {
		return err
	}
	if k.record.Instance, err = k.instance(k.index); err != nil && !k.NoBackendName {
		err = nil
	}
	if !k.found {
		return k.undo(ctx, errors.Join(err, k.save(), k.makeLinks(k.record)))
	}
	_ = k.saveOrDefer() // the kernel gets no connection here
	if err := k.makeLinks(k.record); err != nil {
		k.log.Warn("cannot create the links of the device", "error", err)
	}
	return err
}

// undo ends the device after an error, unless it was mapped before.
func (k *supervisor) undo(ctx context.Context, err error) error {
	if err == nil || k.found {
		return err
	}
	return errors.Join(err, k.Disconnect(ctx, Status{Record: k.record}))
}

// restore takes over the connections of an old record, and its volume's identity for adopt.
func (k *supervisor) restore() {
	old, spare := k.readRecord(k.recordPath(k.want.Volume)), k.readRecord(k.sparePath(k.want.Volume))
	k.conns.restore(append(old.Sessions, spare.Sessions...))
	if old.Volume == "" {
		old = spare
	}
	k.record = Record{Volume: k.want.Volume, Servers: k.want.Servers, DeadTimeout: int(k.want.DeadTimeout / time.Second), Supervisor: os.Getpid(),
		Instance: noInstance, VolumeID: old.VolumeID, Contents: old.Contents}
}

// save writes the record. It comes before the kernel gets a connection, so that no connection is
// missing in the record.
func (k *supervisor) save() error {
	k.record.Device, k.record.Index, k.record.Connections = k.devicePath(k.index), k.index, k.want.Connections
	k.record.ReadOnly, k.record.Sessions = k.device.Export.ReadOnly(), k.conns.names()
	k.record.VolumeID, k.record.Contents = k.device.Export.ID, k.device.Export.Contents
	k.volume.Store(new(k.device.Export))
	return k.remember(k.record)
}

// adopt takes over a device that is mapped already.
func (k *supervisor) adopt(index uint32) (err error) {
	k.log.Info("taking over an unsupervised device", "device", deviceName(index))
	k.index = index
	if k.device.Export.Size, err = k.size(k.index); err != nil {
		return err
	}
	k.device.Export.Name, k.device.Export.ID, k.device.Export.Contents = k.want.Volume, k.record.VolumeID, k.record.Contents
	ro, err := k.readOnly(k.index)
	k.device.Export.SetReadOnly(ro)
	return err
}

// connect makes a device from new connections.
func (k *supervisor) connect(ctx context.Context) error {
	sockets, err := k.dialAll(ctx, k.want.Connections)
	if err != nil {
		return err
	}
	d := k.device
	d.SizeLast = !k.NoBackendName // older kernels may not scan for partitions after a resize
	if k.index, err = k.Kernel.Connect(d, sockets); errors.Is(err, ErrNoReceiver) {
		return k.connectSerially(ctx)
	}
	return err
}

// dialAll opens and records the connections of a new device, and returns their sockets.
func (k *supervisor) dialAll(ctx context.Context, count int) (sockets []int, err error) {
	for len(sockets) < max(count, 1) {
		l, e, err := k.dial(ctx)
		if err != nil {
			return nil, err
		}
		sockets = append(sockets, l.fd())
		k.conns.add(l)
		k.newest.Store(l)
		if k.device.Export = e; !e.MultiConn() {
			count, k.want.Connections = 1, 1
		}
	}
	return sockets, k.save()
}

// dial connects to the first server that accepts it. The new connection replaces those that have
// ended.
func (k *supervisor) dial(ctx context.Context) (*kernelConn, nbd.Export, error) {
	var all []dialFailure
	for _, server := range k.want.Servers {
		session := nbd.Session{Identity: nbd.Identity(uuid.New()), Replaces: k.conns.ended(), EarlyByte: true,
			Volume: k.device.Export.ID, Contents: k.device.Export.Contents}
		c, e, err := nbd.Dial(ctx, server, k.want.Volume, session)
		if err != nil {
			all = append(all, dialFailure{server, err})
			continue
		}
		k.conns.replaced()
		l, err := newKernelConn(ctx, c, server, session.Identity)
		if err == nil {
			e.ID = cmp.Or(k.device.Export.ID, e.ID) // an older server reports none
			e.Contents = cmp.Or(k.device.Export.Contents, e.Contents)
			return l, e, nil
		}
		all = append(all, dialFailure{server, err})
	}
	return nil, nbd.Export{}, joinFailures(all)
}

// keep replaces connections that have ended, and lets the device grow with its volume, until the
// device is gone or ctx ends.
func (k *supervisor) keep(ctx context.Context, dead <-chan struct{}, sizes <-chan int64) error {
	changed, err := k.Kernel.Changed(ctx, k.index)
	if err != nil {
		k.log.Warn("cannot receive device events; polling instead", "error", err)
	}
	reconnectAll := k.found || k.incomplete // either kind of device may lack connections
	check := time.NewTimer(checkInterval)
	defer check.Stop()
	for {
		if reconnectAll {
			if err := k.reconnectAll(ctx); err != nil {
				return k.finish(ctx, err)
			}
		}
		if k.unsaved {
			_ = k.saveOrDefer() // it has logged the failure
		}
		k.grow()
		next := checkInterval // the kernel announces some changes before it makes them
		reconnectAll = false
		select {
		case <-ctx.Done():
			return nil
		case _, reconnectAll = <-dead:
			if !reconnectAll {
				dead = nil // the checks continue without these messages
			}
		case size := <-sizes:
			k.bytes, reconnectAll = max(k.bytes, size), size == accessLost
		case _, open := <-changed:
			if !open {
				changed = nil
			}
		case <-check.C:
			if dead != nil && changed != nil && k.settled() {
				next = idleCheckInterval
			}
		}
		check.Reset(next)
		lost, err := k.checkDevice()
		if err != nil {
			return k.finish(ctx, err)
		}
		reconnectAll = reconnectAll || lost
		if k.linked, err = k.linkPartitions(k.record, k.linked); err != nil {
			k.log.Warn("cannot create partition links", "error", err)
		}
	}
}

// settled reports whether the supervisor has nothing to retry.
func (k *supervisor) settled() bool {
	return k.conns.intact() && k.bytes <= k.device.Export.Size && k.linked != nil && !k.unsaved
}

// checkDevice checks whether the device is there, and whether it has lost a connection: the
// kernel's message about that may be missing. If the kernel cannot answer now, for lack of memory
// or descriptors, the supervisor stays with the device.
func (k *supervisor) checkDevice() (lost bool, err error) {
	up, err := k.Kernel.Connected(k.index)
	switch {
	case err != nil:
		k.log.Warn("cannot query the device state; retrying", "error", err)
	case !up:
		return false, ErrGone
	}
	return k.conns.lost(), nil
}

// finish returns the result of Map when the device can no longer be kept.
func (k *supervisor) finish(ctx context.Context, err error) error {
	switch {
	case ctx.Err() != nil:
		return nil
	case errors.Is(err, ErrGone):
		k.log.Info("unmapped")
		return k.forget(k.want.Volume)
	case errors.Is(err, ErrFenced):
		return errors.Join(err, k.abandon(ctx, err))
	}
	return err
}

// reconnectAll gives the kernel new connections for all that have ended.
func (k *supervisor) reconnectAll(ctx context.Context) error {
	backoff, told := retry.NewBackoff(firstPause, longestPause), ""
	for {
		err := k.reconnect(ctx)
		switch {
		case errors.Is(err, ErrAlive):
			return nil
		case errors.Is(err, ErrGone), errors.Is(err, ErrFenced), ctx.Err() != nil:
			return cmp.Or(ctx.Err(), err)
		case err == nil:
			k.log.Info("reconnected")
			k.reconnected = time.Now()
			backoff.Reset()
			told = ""
			continue
		}
		if text := err.Error(); text != told {
			told = text
			k.log.Warn("cannot reconnect; retrying", "error", err)
		}
		if up, err := k.Kernel.Connected(k.index); err == nil && !up {
			return ErrGone
		}
		retry.Wait(ctx.Done(), backoff.NextBackOff())
	}
}

// reconnect gives the kernel one new connection.
func (k *supervisor) reconnect(ctx context.Context) error {
	l, e, err := k.redial(ctx)
	if err != nil {
		return err
	}
	if e.Size < k.device.Export.Size || e.ReadOnly() != k.device.Export.ReadOnly() {
		return errors.Join(l.close(), fmt.Errorf("%s is now a different volume: it has %d bytes (read-only: %v), but the "+
			"mapped device has %d bytes (read-only: %v)", k.want.Volume, e.Size, e.ReadOnly(),
			k.device.Export.Size, k.device.Export.ReadOnly()))
	}
	k.bytes, k.device.Export.ID, k.device.Export.Contents = e.Size, e.ID, e.Contents
	d := k.device
	d.Export = e
	d.Export.Size = k.device.Export.Size // the size changes only after all connections are back
	k.conns.add(l)
	if err = k.saveOrDefer(); err == nil {
		err = k.Kernel.Reconfigure(k.index, d, l.fd())
	}
	if err != nil {
		k.conns.remove(l)
		return errors.Join(err, l.close())
	}
	k.newest.Store(l) // only now, because the kernel refuses a connection that it does not need
	return nil
}
