package forward

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/blockstore/block"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
	"pstorage/target/forward/forwardpb"
)

var errGoodbye = errors.New("the holder has closed the volume")

// link is the forwarding end of a session. Its methods accept nil, which is no session.
type link struct {
	device     *device
	route      *metapb.Route
	latest     atomic.Pointer[metapb.Route] // to the same holder
	busy       chan struct{}                // requests are unanswered
	cancel     context.CancelFunc
	done       chan struct{} // closed when its unanswered requests are back in the device's queue
	welcomed   atomic.Bool
	introduced names     // the client connections that the holder knows; used by the writer
	resending  time.Time // when the queue's oldest request was first sent, if it was; used by the writer

	mu   sync.Mutex
	sent map[uint64]sentRequest
	last uint64 // ID of the last request
}

// sentRequest is an unanswered request, and when it was first sent to this holder.
type sentRequest struct {
	*block.Request
	at time.Time
}

// connect begins a session in the background, if the holder has an address.
func (d *device) connect(ctx context.Context, route *metapb.Route) *link {
	if route.Address == "" {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	l := &link{device: d, route: route, cancel: cancel, busy: make(chan struct{}, 1), done: make(chan struct{}), sent: map[uint64]sentRequest{}}
	go func() {
		defer close(l.done)
		defer cancel()
		err := l.run(ctx)
		if !errors.Is(err, errGoodbye) && !errors.Is(err, errAnnounce) && !errors.Is(err, context.Canceled) {
			d.log.Warn("cannot forward to the lease holder", "host", route.File.HolderHost, "address", route.Address, "error", err)
		}
		l.requeue(errors.Is(err, errGoodbye))
	}()
	return l
}

// serves reports whether the session is alive, and with the holder that a route names.
func (l *link) serves(route *metapb.Route) bool {
	if l == nil || l.route.File.Epoch != route.File.Epoch {
		return false
	}
	select {
	case <-l.done:
		return false
	default:
		return true
	}
}

func (l *link) end() {
	if l != nil {
		l.cancel()
		<-l.done
	}
}

// await waits until it is time to ask the leader again. It reports whether a working session has
// just ended, after which that is urgent.
func (l *link) await(ctx context.Context, pause time.Duration) (broke bool) {
	if l != nil {
		outdated, stop := l.device.node.routes.watch(l)
		defer stop()
		select {
		case <-outdated:
			return false
		case <-l.done: // it ends with ctx
		}
		if l.welcomed.Swap(false) {
			return true
		}
	}
	retry.Wait(ctx.Done(), pause)
	return false
}

func (l *link) run(ctx context.Context) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	peer, err := l.device.node.dial(ctx, l.route.Address)
	if err != nil {
		return err
	}
	if err := l.greet(peer); err != nil {
		return cmp.Or(ctx.Err(), err)
	}
	peer.heard, l.resending = l.device.contact.hear, l.device.contact.takeWaiting()
	var others sync.WaitGroup
	others.Go(func() { fail(l.write(ctx, peer)) })
	others.Go(func() { fail(l.watchAbandoned(ctx)) })
	fail(l.read(peer))
	others.Wait()
	return context.Cause(ctx)
}

func (l *link) greet(peer *stream) error {
	d, f, self := l.device, l.route.File, l.device.node.self
	d.mu.Lock()
	announced := d.unannounced
	d.mu.Unlock()
	err := peer.send(&forwardpb.Hello{Version: version, File: f.Id, Epoch: f.Epoch, Holder: f.Holder, Client: self.Id, Incarnation: self.Incarnation,
		Attempt: d.node.attempts.Add(1), Host: self.Host, HostId: self.HostId, Since: *d.opt.Since, Replaced: announced.encode()})
	if err != nil {
		return err
	}
	w := &forwardpb.Welcome{}
	if err := readFrame(peer.in, maxGreeting, w); err != nil {
		return err
	}
	if w.Refusal != "" {
		return errors.New(w.Refusal)
	}
	if err := d.refresh(); err != nil {
		return err
	}
	d.log.Info("forwarding to the lease holder", "host", f.HolderHost, "address", l.route.Address)
	l.welcomed.Store(true)
	d.acceptWelcome(w, f.Epoch, announced)
	return nil
}

// acceptWelcome ends the client connections that must not continue in the new session.
func (d *device) acceptWelcome(w *forwardpb.Welcome, epoch uint64, announced names) {
	missed := d.contact.resume(epoch)
	if w.Overtaken {
		missed = missedWrites
	}
	d.doubtClients(missed)
	d.clients.replace(decodeNames(w.Replaced))
	if !w.KnowsReplaced && !d.clients.knows(announced) {
		d.Resumed()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.unannounced = d.unannounced.without(announced)
	d.atomicity = block.Atomicity{Most: w.AtomicMost, Granularity: w.AtomicGranularity, Within: w.AtomicWithin}
	if !d.welcomed {
		d.welcomed = true
		close(d.ready)
	}
}

// write sends the device's queue, and heartbeats.
func (l *link) write(ctx context.Context, peer *stream) error {
	heartbeat := time.NewTicker(heartbeatInterval)
	defer heartbeat.Stop()
	for {
		if err := l.encodeQueue(peer); err != nil {
			return err
		}
		if len(peer.out) == 0 {
			select {
			case <-l.device.wake:
				continue
			case <-heartbeat.C:
				_ = peer.add(l.heartbeat()) // numbers always encode
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		if err := peer.flush(); err != nil {
			return err
		}
	}
}

// heartbeat names the unanswered requests whose submitters are in a hurry, and the reads among them
// that the holder may drop. An abandoned write resets the session instead (watchAbandoned).
func (l *link) heartbeat() *forwardpb.Request {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := &forwardpb.Request{}
	for id, r := range l.sent {
		if !block.Hurried(r.Request) {
			continue
		}
		m.Hurried = append(m.Hurried, id)
		if r.Op == block.Read && block.Unwanted(r.Request) {
			m.Unwanted = append(m.Unwanted, id)
		}
	}
	slices.Sort(m.Hurried)
	slices.Sort(m.Unwanted)
	return m
}

// encodeQueue buffers requests until there are enough for one write. A request counts as sent only
// after its data is copied, since a reply gives its memory back to the user.
func (l *link) encodeQueue(peer *stream) error {
	for len(peer.out) < ioSize {
		r, err := l.device.next()
		if err != nil {
			return err
		}
		if r == nil {
			l.resending = time.Time{}
			return nil
		}
		if l.device.isAbandoned(r) {
			r.Err = block.ErrAbandoned
			r.Done.Complete([]*block.Request{r})
			continue
		}
		m := l.encode(r)
		err = peer.add(m)
		l.mu.Lock()
		l.sent[m.Id] = sentRequest{r, cmp.Or(l.resending, time.Now())}
		l.mu.Unlock()
		retry.Wake(l.busy)
		if err != nil {
			return err
		}
	}
	return nil
}

// next takes the oldest request from the queue.
func (d *device) next() (*block.Request, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.unannounced) > 0 {
		return nil, errAnnounce
	}
	if len(d.queue) == 0 {
		return nil, nil
	}
	r := d.queue[0]
	d.queue[0], d.queue = nil, d.queue[1:]
	return r, nil
}

func (l *link) encode(r *block.Request) *forwardpb.Request {
	d := l.device
	l.last++
	m := &forwardpb.Request{Id: l.last, Op: uint32(r.Op), Flags: uint32(r.Flags), Offset: r.Offset, Length: r.Length, Size: d.size.Load()}
	switch r.Op {
	case block.Write:
		m.Data = r.Data
	case block.CompareAndWrite:
		m.Data, m.Compare = r.Data, r.Compare
	case block.Flush:
		joined := d.clients.joinedNames()
		d.mu.Lock()
		defer d.mu.Unlock()
		m.Resumed, m.KnownLosses = d.resumes, d.knownLosses()
		if len(d.unannounced) == 0 && !slices.Equal(joined, l.introduced) {
			m.Connections, l.introduced = joined.encode(), joined
		}
	case opExtents:
		m.Op, m.Extents = 0, uint32(r.Owner.(*query).limit)
	}
	return m
}

func (l *link) read(peer *stream) error {
	for {
		m := &forwardpb.Reply{}
		err := readFrame(peer.in, maxMessage, m)
		switch {
		case err != nil:
		case m.Goodbye:
			l.device.contact.hearGoodbye()
			err = errGoodbye
		case m.Loss:
			l.device.noteLoss()
		case m.Id != 0:
			err = l.complete(m)
		}
		if err != nil {
			return err
		}
	}
}

func (l *link) complete(m *forwardpb.Reply) error {
	l.mu.Lock()
	r := l.sent[m.Id].Request
	valid := r != nil && (r.Op != block.Read || m.Error != 0 || len(m.Data) == len(r.Data))
	if valid {
		delete(l.sent, m.Id)
	}
	l.mu.Unlock()
	if !valid {
		return fmt.Errorf("%w: unexpected reply %d", errProtocol, m.Id)
	}
	r.Err, r.Miscompare = errorOf(m), int(m.Miscompare)
	switch r.Op {
	case block.Read:
		copy(r.Data, m.Data)
	case block.Flush:
		l.device.mu.Lock()
		r.Err = cmp.Or(l.device.takeLoss(), r.Err)
		l.device.mu.Unlock()
	case opExtents:
		q := r.Owner.(*query)
		for _, e := range m.Extents {
			q.extents = append(q.extents, block.Extent{Offset: e.Offset, Length: e.Length, Allocated: e.Allocated, Zero: e.Zero})
		}
	}
	r.Done.Complete([]*block.Request{r})
	return nil
}

// requeue returns the unanswered requests to the device. A compare-and-write that may have been
// started fails instead: a second execution would report a mismatch with its own data.
func (l *link) requeue(unstarted bool) {
	var again, failed []*block.Request
	for _, id := range slices.Sorted(maps.Keys(l.sent)) {
		if r := l.sent[id].Request; r.Op == block.CompareAndWrite && !unstarted {
			r.Err = fmt.Errorf("%s: the connection to the lease holder ended during a compare-and-write: %w", l.device.path, block.ErrIO)
			failed = append(failed, r)
		} else {
			again = append(again, r)
			l.device.contact.leaveUnanswered(l.sent[id].at)
		}
	}
	if !l.resending.IsZero() {
		l.device.contact.leaveUnanswered(l.resending)
	}
	l.device.mu.Lock()
	l.device.queue = append(again, l.device.queue...)
	l.device.mu.Unlock()
	block.CompleteAll(failed)
}
