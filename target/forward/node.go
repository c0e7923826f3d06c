package forward

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/internal/openfiles"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
	"pstorage/meta/rules"
	"pstorage/target/forward/forwardpb"
)

// maxSessions limits the sessions that a node accepts, one for each volume and host.
const maxSessions = 1024

// Config is what a Node needs.
type Config struct {
	Client *blockstore.Client
	// Listen opens a port on the cluster's network. It is called when the node first needs one.
	Listen func() (net.Listener, error)
	// Dial connects to another node; nil: over TCP.
	Dial    func(ctx context.Context, address string) (net.Conn, error)
	Logger  *slog.Logger // nil: nothing is logged
	LeftOut rules.Set    // set by tests
}

// Node opens the volumes of one front end, and serves the front ends that forward to it.
type Node struct {
	cfg      Config
	self     *metapb.Client
	attempts atomic.Uint64 // numbers the sessions that it begins
	ctx      context.Context
	cancel   context.CancelFunc
	wg       sync.WaitGroup
	routes   *routeWatcher
	relay    *Relay

	mu        sync.Mutex
	held      map[uint64]*held // by file
	listening bool
	failure   error // why the listener is not running
}

// Device is a volume that a Node has opened.
type Device interface {
	block.Device
	block.Shared
	// Forwarding reports whether another front end holds the lease.
	Forwarding() bool
	// UsedElsewhere reports whether another front end holds the lease, or forwards to this one.
	UsedElsewhere() bool
	// Observe has an observer called until stop is.
	Observe(Observer) (stop func())
	// ReadOnly reports whether this host is attached for reading only. The caller enforces that,
	// because the device still carries the writes of other hosts.
	ReadOnly() bool
}

// New returns a node. It opens no port yet.
func New(cfg Config) *Node {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Dial == nil {
		cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}
	n := &Node{cfg: cfg, self: cfg.Client.Self(), held: map[uint64]*held{}}
	n.routes = &routeWatcher{client: cfg.Client, links: map[*link]chan struct{}{}}
	n.relay = &Relay{listen: n.listen, dial: n.dial}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	return n
}

// Open is blockstore.Client.Open for a volume that other front ends may serve too.
func (n *Node) Open(ctx context.Context, path string, opt blockstore.OpenOptions) (Device, error) {
	opt.Forwards = true
	v, err := n.cfg.Client.Open(ctx, path, opt)
	if err == nil {
		return n.hold(v, &clients{}), nil
	}
	route := blockstore.RouteOf(err)
	if route == nil {
		return nil, err
	}
	d := n.forward(path, opt, route)
	select {
	case <-d.ready:
		return d, nil
	case <-d.ended:
		if d.local.Load() != nil {
			return d, nil
		}
		return nil, d.cause
	case <-ctx.Done():
		return nil, errors.Join(err, d.Close())
	}
}

// Close stops listening and ends all sessions. The caller closes the devices first.
func (n *Node) Close() {
	n.mu.Lock()
	n.cancel()
	n.mu.Unlock()
	n.wg.Wait()
}

// start runs a goroutine that Close waits for, unless that has begun.
func (n *Node) start(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ctx.Err() != nil {
		go f()
		return
	}
	n.wg.Go(f)
}

// attachmentOf returns a host's record, or nil. It matches as the metadata servers do.
func attachmentOf(s *metapb.Sharing, name, id string) *metapb.Attachment {
	for _, a := range s.GetAttachments() {
		byID := id != "" && a.Host.GetId() != ""
		if byID && a.Host.Id == id || !byID && a.Host.GetName() == name {
			return a
		}
	}
	return nil
}

func (n *Node) isReadOnly(f *metapb.FileInfo) bool {
	return attachmentOf(f.Sharing, n.self.Host, n.self.HostId).GetReadOnly()
}

// dial returns a connection that is reset when the session ends, which discards unsent requests.
func (n *Node) dial(session context.Context, address string) (*stream, error) {
	ctx, cancel := context.WithTimeout(session, silenceTimeout)
	defer cancel()
	socket, err := n.cfg.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	if tcp, ok := socket.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // fails only on a closed socket
	}
	conn, err := n.cfg.Client.Guard().OpenFrontEnd(ctx, socket, address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(session, func() {
		_ = socket.Close() // first, because TLS would wait to send its farewell
		_ = conn.Close()
	})
	return newStream(conn), nil
}

// listen starts to accept sessions, unless the node does already.
func (n *Node) listen() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.listening && n.ctx.Err() == nil {
		n.listening = true
		n.wg.Go(n.serve)
	}
}

// serve runs the listener, and starts it again if it fails.
func (n *Node) serve() {
	for {
		l, err := n.cfg.Listen()
		if err == nil {
			n.setFailure(nil)
			err = n.accept(l)
		}
		if n.ctx.Err() == nil && n.setFailure(err) == nil {
			n.cfg.Logger.Error("cannot accept requests from other front ends", "error", err)
		}
		if !retry.Wait(n.ctx.Done(), time.Second) {
			return
		}
	}
}

func (n *Node) setFailure(err error) (before error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	before, n.failure = n.failure, err
	return before
}

// Failure returns why the listener for other front ends is not running, once a volume needs it.
func (n *Node) Failure() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.failure
}

func (n *Node) accept(inner net.Listener) error {
	inner = openfiles.Guard(inner, n.cfg.Logger)
	l := n.cfg.Client.Guard().ListenForFrontEnds(inner)
	l.Limit(maxSessions)
	defer l.Close()
	defer context.AfterFunc(n.ctx, func() { _ = l.Close() })()
	n.cfg.Logger.Info("listening", "protocol", "forwarding", "address", l.Addr().String())
	n.cfg.Client.SetForwardAddress(l.Addr().String())
	defer n.cfg.Client.SetForwardAddress("")
	n.relay.address.Store(l.Addr().String())
	defer n.relay.address.Store("")
	for {
		conn, err := l.Accept()
		if err != nil {
			return err
		}
		n.wg.Go(func() { n.serveConn(conn) })
	}
}

// serveConn runs one session.
func (n *Node) serveConn(conn net.Conn) {
	ctx, cancel := context.WithCancel(n.ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	peer, hello := newStream(conn), &forwardpb.Hello{}
	if readFrame(peer.in, maxGreeting, hello) != nil {
		return
	}
	if hello.Relay && n.cfg.Client.Guard().Mark() == 0 { // it is not known yet who may connect
		_ = peer.send(&forwardpb.Welcome{Refusal: "it has not reached the metadata servers yet"})
		return
	}
	if hello.Relay {
		n.relay.serve(ctx, peer)
		return
	}
	n.mu.Lock()
	h := n.held[hello.File]
	n.mu.Unlock()
	s := newSession(h, peer, hello, cancel)
	if err := s.begin(ctx); err != nil {
		_ = peer.send(&forwardpb.Welcome{Refusal: err.Error()}) // the peer asks the leader again either way
		return
	}
	s.run(ctx)
}
