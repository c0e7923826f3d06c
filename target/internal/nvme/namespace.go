package nvme

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/blockstore/block"
	"pstorage/internal/claim"
	"pstorage/internal/retry"
	"pstorage/target/internal/san"
)

// A host resumes its I/O after a reconnect before it identifies its namespaces again. Each path of
// a host therefore has a claim to the data of each namespace, until the host shuts the controller
// down. If the claim names other data, the namespace is hidden until the host has seen a list
// without it, and so has removed its device. It is then offered as a new one. A volume from another
// cluster has left its claims there, so a host without a claim is treated in the same way.

const (
	firstRetryDelay = 250 * time.Millisecond // between attempts to store a claim or open a volume
	maxRetryDelay   = 5 * time.Second
	// forgetTime lets the host remove the old device on its other paths too. Until then, Linux
	// would refuse the new namespace.
	forgetTime = 2 * time.Second
	// refusalDelay is how long a host may ignore the removal before it is reported as refused.
	refusalDelay = 10 * time.Second
	// firstReminder and maxReminder are the pauses between the announcements of an unused namespace.
	firstReminder, maxReminder = 5 * time.Second, 30 * time.Second
)

// namespace is a LUN as one controller presents it. Its goroutine keeps its claim and its path.
type namespace struct {
	controller *controller
	lun        san.LUN
	blockSize  int64
	isDisk     bool
	ctx        context.Context // ends when the namespace is removed, under Server.mu
	remove     context.CancelFunc
	settled    chan struct{} // closed when it is ready, or known to take longer
	settle     func()
	ended      chan struct{}

	size   atomic.Int64 // from the description, so that all servers report the same
	hidden atomic.Bool  // changes under Server.mu
	path   atomic.Pointer[path]
	// failure says why the namespace is not ready; nil: nothing has failed.
	failure atomic.Pointer[string]

	missed     chan struct{} // the host has read a list without the namespace
	identified chan struct{}
	isNew      bool // it was reintroduced, and the host has yet to use it; only its goroutine uses this

	// guarded by Server.mu
	inUse      bool   // it has a path, or is about to
	noticeMask uint32 // the notices of reservations that the host does not want
}

func newNamespace(c *controller, l san.LUN) *namespace {
	n := &namespace{controller: c, lun: l, isDisk: c.subsystem.info.Settings[l.Number].IsDisk, blockSize: int64(cmp.Or(l.BlockSize, block.SectorSize)),
		settled: make(chan struct{}), ended: make(chan struct{}), missed: make(chan struct{}, 1), identified: make(chan struct{}, 1)}
	n.settle = sync.OnceFunc(func() { close(n.settled) })
	n.ctx, n.remove = context.WithCancel(c.ctx)
	return n
}

func (n *namespace) id() uint32       { return uint32(n.lun.Number) }
func (n *namespace) blocks() uint64   { return uint64(n.size.Load() / n.blockSize) }
func (n *namespace) isReadOnly() bool { return n.lun.ReadOnly || n.lun.Observer }
func (n *namespace) data() string     { return claim.Data(n.lun.ID, n.lun.Contents) }

// run is the namespace's goroutine. earlier is the last one with its ID, or nil.
func (n *namespace) run(earlier *namespace) {
	defer n.controller.forget(n)
	if earlier != nil {
		<-earlier.ended
	}
	resumes := n.claim()
	for n.ctx.Err() == nil {
		ctx, cancel := context.WithCancel(n.ctx)
		role, isOwner := n.beginUse()
		stop := context.AfterFunc(role, cancel)
		if isOwner {
			n.use(ctx, resumes)
			n.endUse()
		} else {
			n.settle()
			<-ctx.Done()
		}
		resumes = true
		stop()
		cancel()
	}
}

// insist repeats an attempt until it succeeds or ctx ends, and reports whether it has succeeded.
func (n *namespace) insist(ctx context.Context, what string, attempt func() error) bool {
	defer n.setFailure(nil)
	for backoff := retry.NewBackoff(firstRetryDelay, maxRetryDelay); ctx.Err() == nil; retry.Wait(ctx.Done(), backoff.NextBackOff()) {
		err := attempt()
		if err == nil {
			return true
		}
		if n.settle(); ctx.Err() == nil {
			n.controller.log.Warn("cannot "+what, "namespace", n.id(), "volume", n.lun.Volume, "err", err)
			n.setFailure(new(fmt.Sprintf("namespace %d: cannot %s: %v", n.id(), what, err)))
		}
	}
	return false
}

func (n *namespace) setFailure(text *string) {
	if before := n.failure.Swap(text); (before == nil) != (text == nil) {
		n.controller.srv.cfg.Watch(n.controller.subsystem.name)
	}
}

// problem says why the host cannot use the namespace, or not all of it.
func (n *namespace) problem() string {
	if failure := n.failure.Load(); failure != nil {
		return *failure
	}
	if p := n.path.Load(); p != nil && n.isDisk && p.unit.dev.Size() != n.size.Load() {
		return fmt.Sprintf("namespace %d has %d bytes, but its disk has %d; remove the namespace and add it again",
			n.id(), n.size.Load(), p.unit.dev.Size())
	}
	return ""
}

// claim returns when the host's claim is stored, or the namespace is removed. It reports whether
// the host may have used the volume before.
func (n *namespace) claim() (resumes bool) {
	c := n.controller
	wanted := claim.Claim{Name: claim.LUN(c.subsystem.name, n.id()), Client: claim.Path(c.who.Name, c.portal.String()), Data: n.data()}
	var use *claim.Use
	if !n.insist(n.ctx, "look up the host's claim", func() (err error) {
		use, err = c.srv.claims.Open(n.ctx, wanted, nil)
		return err
	}) {
		return false
	}
	use.Own()
	isForeign := n.lun.TakenOver && use.Found == ""
	if known := c.addClaim(n, use); use.IsStale() || isForeign || known != "" && known != n.data() {
		if !n.reintroduce(use) {
			return false
		}
	}
	n.insist(n.ctx, "save the host's claim", func() error { return use.Replace(n.ctx) })
	return use.Found != ""
}

// reintroduce makes the host forget the earlier disk, and reports whether it has identified this
// one since.
func (n *namespace) reintroduce(use *claim.Use) bool {
	log := n.controller.log.With("namespace", n.id(), "volume", n.lun.Volume)
	log.Info("the host may know other data under this number; the namespace is hidden until the host has removed its device")
	n.setHidden(true)
	n.settle()
	select {
	case <-n.missed:
	case <-n.ctx.Done():
	case <-time.After(refusalDelay):
		n.insist(n.ctx, "record the host's refusal", func() error { return use.Refuse(n.ctx) })
		n.await(n.missed)
	}
	if retry.Sleep(n.ctx, forgetTime) != nil {
		return false
	}
	n.setHidden(false)
	if !n.await(n.identified) {
		return false
	}
	n.controller.know(n)
	n.isNew = true
	return true
}

func (n *namespace) await(signal <-chan struct{}) bool {
	select {
	case <-signal:
	case <-n.ctx.Done():
	}
	return n.ctx.Err() == nil
}

func (n *namespace) setHidden(hidden bool) {
	c := n.controller
	c.srv.mu.Lock()
	defer c.srv.mu.Unlock()
	n.hidden.Store(hidden)
	select {
	case <-n.identified: // that was before
	default:
	}
	c.events.namespaceChanged(n.id())
	c.srv.changed(c.subsystem)
}

// beginUse reports whether the namespace may open its volume. The context ends when that changes.
func (n *namespace) beginUse() (role context.Context, isOwner bool) {
	c := n.controller
	c.srv.mu.Lock()
	defer c.srv.mu.Unlock()
	n.inUse = c.subsystem.isOwner && n.ctx.Err() == nil
	return c.subsystem.role, n.inUse
}

func (n *namespace) endUse() {
	c := n.controller
	c.srv.mu.Lock()
	defer c.srv.mu.Unlock()
	n.inUse = false
	c.srv.changed(c.subsystem)
}

// use keeps a path open until ctx ends or the volume is lost.
func (n *namespace) use(ctx context.Context, resumes bool) {
	var u *unit
	c := n.controller
	if !n.insist(ctx, "open the volume", func() (err error) {
		u, err = c.srv.openUnit(ctx, n.lun)
		return err
	}) {
		return
	}
	defer c.srv.releaseUnit(u)
	leave, _ := block.Join(ctx, u.dev, block.Connection{Doubt: func() { c.adminQueue.kill() }}) // it replaces none, so it cannot fail
	defer leave()
	if resumes {
		block.Resumed(u.dev)
	}
	p := u.attach(n)
	if n.path.Store(p); n.isDisk {
		c.srv.cfg.Watch(c.subsystem.name)
	}
	n.settle()
	n.serve(ctx, p)
	n.path.Store(nil)
	p.detach()
}

// serve returns when ctx ends or the volume is lost. Linux refuses a reintroduced namespace while a
// path that is down keeps the old device, and does not rescan automatically. So the namespace is
// announced until the host uses it, and once more if that is on another path.
func (n *namespace) serve(ctx context.Context, p *path) {
	for backoff := retry.NewBackoff(firstReminder, maxReminder); ; {
		var reminder <-chan time.Time
		if n.isNew {
			here, anywhere := p.uses()
			if n.isNew, reminder = !anywhere, time.After(backoff.NextBackOff()); !here {
				n.setHidden(false)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-p.unit.lost.Done():
			return
		case <-reminder:
		}
	}
}
