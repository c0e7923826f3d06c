package vhost

import (
	"context"
	"encoding/hex"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/blockstore/block"
	"pstorage/internal/retry"
)

// retryInterval is the pause before a volume is opened again, or a request is repeated.
const retryInterval = time.Second

// ErrDenied means that the volume's access rules exclude this host.
var ErrDenied = errors.New("access denied")

var errReplaced = errors.New("the volume was replaced or rolled back while the guest was running; restart the guest")

// identity identifies the data that a guest has seen. The zero value is unknown.
type identity struct {
	volume   [16]byte
	contents uint64
}

// admits reports whether a guest that has seen id may continue on other. Version 0.4 records no
// contents for a ploop disk.
func (id identity) admits(other identity) bool {
	return id == other || id == identity{} || id == identity{volume: other.volume}
}

// handle is an open volume.
type handle struct {
	block.Device
	readOnly bool
	leave    func()
}

// volume keeps the volume of a connection open. A hypervisor has no policy for errors of this kind
// of disk, so requests wait while the volume is unavailable or the cluster is full. They fail if
// the volume was deleted or this host may not use it.
type volume struct {
	socket  *Socket
	pid     int                    // of the hypervisor
	current atomic.Pointer[handle] // nil: requests wait or fail; changed with mu held
	doubted atomic.Bool            // the guest may have been restarted on another host
	tried   chan struct{}          // closed after the first attempt to open it
	wake    chan struct{}
	opened  func() // called before requests reach a new handle

	mu       sync.Mutex
	identity identity
	waiting  []*block.Request
	problem  error // why it is not open
	resumed  bool  // the guest may have written through another handle
	stopped  bool  // no request may wait any more
}

// isRefusal reports whether a volume cannot be opened until an administrator acts.
func isRefusal(err error) bool {
	return errors.Is(err, block.ErrNotFound) || errors.Is(err, block.ErrDetached) || errors.Is(err, ErrDenied)
}

// submit starts requests, or has them wait for the volume.
func (v *volume) submit(batch []*block.Request) {
	h := v.current.Load()
	if h == nil {
		if h = v.park(batch); h == nil {
			return
		}
	}
	if h.readOnly && slices.ContainsFunc(batch, block.Modifies) {
		writes := slices.DeleteFunc(slices.Clone(batch), func(r *block.Request) bool { return !block.Modifies(r) })
		batch = slices.DeleteFunc(slices.Clone(batch), block.Modifies)
		failAll(writes, block.ErrReadOnly)
	}
	h.Submit(batch)
}

// park queues or fails requests, unless the volume has been opened meanwhile.
func (v *volume) park(batch []*block.Request) *handle {
	v.mu.Lock()
	h := v.current.Load()
	refused := v.stopped || isRefusal(v.problem)
	if h == nil && !refused {
		v.addWaiting(batch...)
	}
	v.mu.Unlock()
	if h == nil && refused {
		failAll(batch, block.ErrIO)
	}
	return h
}

func failAll(batch []*block.Request, err error) {
	for _, r := range batch {
		r.Err = err
	}
	block.CompleteAll(batch)
}

// postpone keeps a completed request if it has to be repeated, and reports whether it has.
func (v *volume) postpone(r *block.Request) bool {
	noSpace := v.socket.server.waitForSpace && errors.Is(r.Err, block.ErrNoSpace)
	lost := errors.Is(r.Err, block.ErrLostLease) || errors.Is(r.Err, block.ErrClosed)
	if !noSpace && !lost && !errors.Is(r.Err, block.ErrAbandoned) {
		return false
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.stopped {
		r.Err, r.State = nil, nil
		v.addWaiting(r)
	}
	return !v.stopped
}

// addWaiting is called with mu held.
func (v *volume) addWaiting(batch ...*block.Request) {
	v.waiting = append(v.waiting, batch...)
	v.socket.metrics.waiting.Add(float64(len(batch)))
}

func (v *volume) takeWaiting() (batch []*block.Request) {
	v.mu.Lock()
	defer v.mu.Unlock()
	batch, v.waiting = v.waiting, nil
	v.socket.metrics.waiting.Sub(float64(len(batch)))
	return batch
}

// run keeps the volume open and repeats requests until ctx ends. It returns the last handle, which
// the caller closes when no request is in flight.
func (v *volume) run(ctx context.Context) (h *handle) {
	tried := sync.OnceFunc(func() { close(v.tried) })
	retry.Wake(v.wake)
	retry.Every(ctx.Done(), retryInterval, v.wake, func() {
		batch := v.takeWaiting()
		if h != nil && (v.current.Load() != h || len(batch) > 0 && block.IsDead(h.Device)) {
			v.close(h)
			h = nil
		}
		if h == nil {
			v.park(batch)
			h = v.open(ctx)
			tried()
			batch = v.takeWaiting()
		}
		if slices.ContainsFunc(batch, block.Unwanted) { // the connection is about to end
			v.mu.Lock()
			defer v.mu.Unlock()
			v.addWaiting(batch...)
		} else if len(batch) > 0 {
			v.submit(batch)
		}
	})
	v.mu.Lock()
	v.stopped = true
	v.mu.Unlock()
	failAll(v.takeWaiting(), block.ErrClosed)
	return h
}

// open makes one attempt to open the volume, and returns nil if that fails.
func (v *volume) open(ctx context.Context) *handle {
	device, info, err := v.socket.export.Open(ctx, v.pid)
	var h *handle
	if err == nil {
		h = &handle{Device: device, readOnly: info.ReadOnly || v.socket.export.ReadOnly, leave: func() {}}
		if err = v.adopt(ctx, h, identity{info.ID, info.Contents}); err != nil {
			v.close(h)
			h = nil
		}
	}
	v.mu.Lock()
	v.problem = err
	v.mu.Unlock()
	if ctx.Err() == nil {
		v.socket.reportOpen(err)
	}
	return h
}

// adopt makes a handle the current one, unless it has other data than the guest has seen.
func (v *volume) adopt(ctx context.Context, h *handle, id identity) error {
	leave, err := block.Join(ctx, h.Device, block.Connection{Doubt: func() { v.doubted.Store(true) }})
	if err != nil {
		return err
	}
	h.leave = leave
	if !v.bind(id) {
		return errReplaced
	}
	v.opened()
	for told := false; ; told = true {
		v.mu.Lock()
		same, ready := v.identity == id, told || !v.resumed
		if same && ready {
			v.current.Store(h)
		}
		v.mu.Unlock()
		if !same {
			return errReplaced
		} else if ready {
			return nil
		}
		block.Resumed(h.Device)
	}
}

// bind sets the identity unless it is known, and reports whether it is the given one.
func (v *volume) bind(id identity) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.identity.admits(id) {
		v.identity = id
	}
	return v.identity == id
}

// expect notes the identity that an earlier connection has served, if it is known, and returns the
// one that this connection serves. No request reaches a volume that has another identity.
func (v *volume) expect(id identity) identity {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !id.admits(v.identity) {
		v.identity = id
		v.current.Store(nil)
		retry.Wake(v.wake)
	}
	return v.identity
}

func (v *volume) close(h *handle) {
	v.mu.Lock()
	if v.current.CompareAndSwap(h, nil) {
		v.resumed = true
	}
	v.mu.Unlock()
	h.leave()
	if err := h.Close(); err != nil {
		v.socket.log.Warn("vhost: cannot close the volume", "error", err)
	}
}

// resume notes that the guest has run before this connection, so that its next flush fails if
// writes were lost in between.
func (v *volume) resume() {
	v.mu.Lock()
	v.resumed = true
	h := v.current.Load()
	v.mu.Unlock()
	if h != nil {
		block.Resumed(h.Device)
	}
}

// unheard makes the next flush report a loss that the guest has not learned of.
func (v *volume) unheard() {
	if h := v.current.Load(); h != nil {
		block.Unheard(h.Device)
	}
}

// serial returns the disk's serial number, which is the beginning of the volume's ID.
func (v *volume) serial() []byte {
	id := v.expect(identity{})
	return hex.AppendEncode(nil, id.volume[:serialSize/2])
}

// size returns the volume's size, or 0 while it is not open.
func (v *volume) size() int64 {
	if h := v.current.Load(); h != nil {
		return h.Size()
	}
	return 0
}
