// Package daemons has what the leading metadata server knows of the cluster's processes: which run
// where, and where their metrics are. It also passes on the reports that they make about
// themselves, and judges their machines' networks, clocks and certificates.
//
// # DESIGN
//
// Each daemon attends the leader by a stream of its own, so that a long report holds up nothing
// else. A new leader knows nobody; the daemons come to it within seconds.
//
// Each second the leader sends a probe on the stream, which the daemon answers at once (vitals.go).
// The time that this takes, and what the answers say, make conditions of hosts (conditions.go).
// The leader also sends orders, such as to test a port or to stop (orders.go, stop.go).
//
// Invariants:
//   - A daemon is listed once, by its kind, host and name. Its newest process counts.
//   - One that ends in order is forgotten. One that is gone without a word is listed for an hour
//     more, so that whoever watches it sees that it is missing.
//   - A daemon makes one report at a time. Pieces of a report that nobody waits for any more are
//     dropped.
//
// Locks: Registry.mu guards the daemons; nothing blocks under it. Goroutines: one for each stream,
// which receives, and ends with it.
package daemons

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"pstorage/internal/release"
	"pstorage/meta/metapb"
	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
)

const (
	// maxDaemons is for all that can be connected, and those that were lately.
	maxDaemons = 20000
	maxText    = 1000
	// maxDescription bounds all that a daemon says of itself, in bytes.
	maxDescription = 16 << 10
	// remembered is how long a daemon is listed that is gone without a word.
	remembered = time.Hour
	// gathering is how long after an election the list may lack daemons.
	gathering = 15 * time.Second
)

// Kinds of daemons.
const (
	MetadataServer = "mdsd"
	ChunkServer    = "csd"
	Targets        = "targetd"
	Mount          = "mount"
)

// IsTooOld reports whether a daemon is older than release.Oldest. Up to 0.3, the version names only
// a commit.
func IsTooOld(d *metapb.Daemon) bool { return !d.ChecksDeletion || release.IsTooOld(d.Version) }

// Watcher is told of daemons that come and go. Its methods do not block.
type Watcher interface {
	// Started is called once for a process, when it first attends a leader.
	Started(*metapb.Daemon)
	// Stopped is called when a process ends because it was told to.
	Stopped(*metapb.Daemon)
}

// Registry is the list of one leader.
type Registry struct {
	// EndedHere is an ended client of a front end in the leader's own process, or nil.
	EndedHere *metapb.Client

	here    string // name of the leader's machine
	watcher Watcher
	deposed <-chan struct{}
	began   time.Time

	mu         sync.Mutex
	known      map[key]*daemonSession
	largeUntil time.Time // probes are large until then
	lastOrder  uint64
	stopping   map[string]*stop // by the ID of the process
}

// key tells daemons apart. It stays when one is started again.
type key struct{ kind, host, name string }

// daemonSession is a daemon that attends, or did.
type daemonSession struct {
	daemon  *metapb.Daemon
	turn    chan struct{} // holds one: who has taken it may ask for a report
	asked   chan uint64   // numbers of reports to send
	parts   chan *metapb.ReportPart
	gone    chan struct{} // closed when the stream has ended
	last    uint64        // number of the last report; for who has the turn
	orders  chan *metapb.DaemonOrder
	trusted bool             // it may learn the secrets of backup repositories
	ended   []*metapb.Client // the clients of its earlier processes

	// Guarded by Registry.mu.
	wanted  chan struct{} // closed when nobody waits for the report any more; nil: nobody does
	vitals  vitals
	results map[uint64]chan string // of the orders that somebody waits for
}

// New returns an empty list for a leader on the machine called here. deposed is closed when that
// does not lead any more.
func New(here string, deposed <-chan struct{}, watcher Watcher) *Registry {
	return &Registry{here: here, watcher: watcher, deposed: deposed, began: time.Now(), known: map[key]*daemonSession{}, stopping: map[string]*stop{}}
}

// Attend listens to a daemon as long as it attends this leader.
func (r *Registry) Attend(stream grpc.BidiStreamingServer[metapb.FromDaemon, metapb.ToDaemon]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	a, err := r.enter(stream.Context(), first.GetHello(), first.Ended...)
	if err != nil {
		return err
	}
	if first.Started && first.Hello.StartError == "" {
		r.watcher.Started(first.Hello)
	}
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	go func() { cancel(r.receive(ctx, a, first.Hello, stream)) }()
	err = r.pass(ctx, a, stream)
	inOrder := errors.Is(err, io.EOF)
	r.leave(a, inOrder)
	if inOrder {
		return nil
	}
	return err
}

// pass sends the daemon probes, and the numbers of reports that are wanted, until the stream ends.
func (r *Registry) pass(ctx context.Context, a *daemonSession, stream grpc.BidiStreamingServer[metapb.FromDaemon, metapb.ToDaemon]) error {
	due := time.NewTimer(0)
	defer due.Stop()
	for {
		m := &metapb.ToDaemon{}
		select {
		case m.Report = <-a.asked:
		case m.Order = <-a.orders:
		case <-due.C:
			due.Reset(r.probe(a, m))
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-r.deposed:
			return status.Error(codes.Unavailable, "this metadata server is no longer the leader")
		}
		if m.Report == 0 && m.Probe == 0 && m.Order == nil {
			continue
		}
		if err := stream.Send(m); err != nil {
			return err
		}
	}
}

func (r *Registry) receive(ctx context.Context, a *daemonSession, hello *metapb.Daemon,
	stream grpc.BidiStreamingServer[metapb.FromDaemon, metapb.ToDaemon]) error {
	for {
		m, err := stream.Recv()
		switch {
		case err != nil:
			return err
		case m.Vitals != nil:
			r.answer(a, m.Vitals)
		case m.Result != nil:
			r.result(a, m.Result)
		case m.Stopped:
			r.watcher.Stopped(hello)
		case m.Part != nil:
			r.offer(ctx, a, m.Part)
		}
	}
}

// offer hands a piece of a report to whoever waits for one.
func (r *Registry) offer(ctx context.Context, a *daemonSession, p *metapb.ReportPart) {
	r.mu.Lock()
	wanted := a.wanted
	a.vitals.disturbs = true
	r.mu.Unlock()
	if wanted == nil {
		return
	}
	select {
	case a.parts <- p:
	case <-wanted:
	case <-ctx.Done():
	}
}

// want notes that somebody waits for a daemon's report, until end is called.
func (r *Registry) want(a *daemonSession) (end func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	a.wanted = make(chan struct{})
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		close(a.wanted)
		a.wanted = nil
	}
}

// enter lists a daemon, in the place of its earlier process.
func (r *Registry) enter(ctx context.Context, d *metapb.Daemon, ended ...*metapb.Client) (*daemonSession, error) {
	for _, text := range []string{d.GetId(), d.GetKind(), d.GetName(), d.GetHost()} {
		if text == "" || len(text) > maxText || !utf8.ValidString(text) {
			return nil, status.Error(codes.InvalidArgument, "the daemon did not identify itself")
		}
	}
	if len(d.Version) > maxText || len(d.Metrics) > maxText || len(ended) > maxEnded || proto.Size(&metapb.FromDaemon{Hello: d, Ended: ended}) > maxDescription {
		return nil, status.Error(codes.InvalidArgument, "the daemon's message is too large")
	}
	d = proto.CloneOf(d)
	d.SilentUnix, d.Metrics = 0, reachable(ctx, d.Metrics)
	a := &daemonSession{daemon: d, turn: make(chan struct{}, 1), asked: make(chan uint64), parts: make(chan *metapb.ReportPart), gone: make(chan struct{}),
		orders: make(chan *metapb.DaemonOrder, maxQueuedOrders), results: map[uint64]chan string{}, ended: ended}
	id, proven := transport.PeerOf(ctx)
	a.trusted = !proven || id.Roles.Any(trust.Admin) // a cluster that admits plain connections keeps no secret from them
	r.mu.Lock()
	defer r.mu.Unlock()
	r.forget()
	if k := keyOf(d); r.known[k] != nil || len(r.known) < maxDaemons {
		r.known[k] = a
		return a, nil
	}
	return nil, status.Errorf(codes.ResourceExhausted, "the maximum of %d connected daemons has been reached", maxDaemons)
}

func keyOf(d *metapb.Daemon) key { return key{d.GetKind(), d.GetHost(), d.GetName()} }

// reachable returns where others reach a metrics page: a daemon that listens at all of its
// addresses is reached at the one that it comes from.
func reachable(ctx context.Context, page string) string {
	host, port, err := net.SplitHostPort(page)
	ip := net.ParseIP(host)
	if err != nil || ip == nil || !ip.IsUnspecified() {
		return page
	}
	if p, ok := peer.FromContext(ctx); ok && p.Addr != nil {
		if from, _, err := net.SplitHostPort(p.Addr.String()); err == nil {
			return net.JoinHostPort(from, port)
		}
	}
	return page
}

// leave notes the end of a stream.
func (r *Registry) leave(a *daemonSession, inOrder bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	close(a.gone)
	a.daemon.SilentUnix = time.Now().Unix()
	if k := keyOf(a.daemon); inOrder && r.known[k] == a && a.daemon.StartError == "" {
		delete(r.known, k)
	}
}

// forget drops daemons that have been gone for long. r.mu is held.
func (r *Registry) forget() {
	for k, a := range r.known {
		if since := a.daemon.SilentUnix; since != 0 && time.Since(time.Unix(since, 0)) > a.kept() {
			delete(r.known, k)
		}
	}
}

// kept returns how long a daemon is listed after its stream has ended.
func (a *daemonSession) kept() time.Duration {
	if a.daemon.StartError != "" {
		return failedStartLasts
	}
	return remembered
}

// Complete reports whether all running daemons have had the time to find this leader.
func (r *Registry) Complete() bool { return time.Since(r.began) >= gathering }

// List returns all daemons, by host, kind and name.
func (r *Registry) List() *metapb.ListDaemonsReply {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.forget()
	out := &metapb.ListDaemonsReply{Complete: r.Complete()}
	for _, a := range r.known {
		out.Daemons = append(out.Daemons, proto.CloneOf(a.daemon))
	}
	slices.SortFunc(out.Daemons, func(a, b *metapb.Daemon) int {
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
	})
	return out
}

func (r *Registry) find(id string) (*daemonSession, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, a := range r.known {
		if a.daemon.Id == id && a.daemon.SilentUnix == 0 {
			return a, nil
		}
	}
	return nil, status.Error(codes.NotFound, "the daemon is not connected")
}

// Report asks a daemon for a report, and passes it on.
func (r *Registry) Report(ctx context.Context, id string, send func(*metapb.ReportPart) error) error {
	a, err := r.find(id)
	if err != nil {
		return err
	}
	select {
	case a.turn <- struct{}{}:
		defer func() { <-a.turn }()
	case <-ctx.Done():
		return status.FromContextError(ctx.Err()).Err()
	}
	defer r.want(a)()
	a.last++
	for asked := a.asked; ; {
		select {
		case asked <- a.last:
			asked = nil
		case p := <-a.parts:
			if p.Report != a.last {
				continue // of a report that was given up
			}
			if err := send(p); err != nil || p.Last {
				return err
			}
		case <-a.gone:
			return status.Error(codes.Unavailable, "the daemon has disconnected")
		case <-ctx.Done():
			return status.FromContextError(ctx.Err()).Err()
		}
	}
}
