// Package client calls the cluster's metadata servers. It finds the one that leads, follows when
// another one does, and repeats a call that could not be served yet until the call's context ends.
//
// # DESIGN
//
// A Client is a grpc.ClientConnInterface over one connection per metadata server, so the generated
// stubs work on top of it unchanged. Invariant: a call is answered by one server's reply.
// UNAVAILABLE is returned only when the context has ended (with the last server's reason), never
// because a server was asked too early.
//
// A call ends at once, with UNAUTHENTICATED, if a server refuses this machine's identity, or if
// this user may not use the machine's credentials.
//
// Every call begins at the server that led last. A NotLeader detail in its answer names the next to
// try; without one, the client goes through the list. If a server does not answer soon, the client
// asks the others which one leads, and if that is another one the call goes on there
// (watch_leader.go). If the leader is unreachable, the client reports that to the others, which
// take over (complaint.go). After each round the call pauses, a little longer each time. Calls
// without a deadline are repeated until they succeed or are canceled.
//
// A repeated call may have been executed the first time. So every call that changes the metadata
// carries a request ID, and the cluster answers a repeat with the first result (package requestid).
// If the cluster cannot tell whether an unanswered attempt took effect, the call fails with
// UNKNOWN. A call whose context ends may have taken effect, too.
//
// The client gets the list of servers from the leader: with the first call, after each change of
// leader, and at intervals.
//
// Locks: Client.mu guards the connections, the list and the current server; nothing blocks under
// it. Goroutines: one for each stream, which asks the others who leads; and, for a moment, one for
// each server that is asked.
package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
	"pstorage/meta/trust/transport"
)

const (
	// maxMessage is the most bytes of a reply, such as a long listing.
	maxMessage = 64 << 20
	// maxLearned bounds the servers that the client learns of from others.
	maxLearned = 64

	// dialTimeout is how long a server may take to take a connection, and connectTimeout also to
	// accept who makes it: after a change of leader, thousands of clients may come at once.
	dialTimeout    = time.Second
	connectTimeout = 10 * time.Second
	// bufferSize is how much is read at a time; most replies are shorter.
	bufferSize = 4 << 10
	// receiveWindow is fixed because gRPC otherwise sends a ping with nearly every reply to size it.
	receiveWindow = 4 << 20

	keepaliveInterval = 10 * time.Second
	keepaliveTimeout  = 3 * time.Second

	// firstPause and lastPause bound the pause between two rounds of a call.
	firstPause = 5 * time.Millisecond
	lastPause  = 250 * time.Millisecond
)

// ErrNoServers: the list of metadata servers is empty.
var ErrNoServers = errors.New("no metadata server was specified")

// Client is a connection to a cluster. It may be used from any goroutine.
type Client struct {
	metapb.MetaClient
	metapb.FilesClient
	metapb.ChunkServersClient
	metapb.EventsClient
	metapb.HistoryClient
	targetpb.TargetsClient

	dial     []grpc.DialOption
	node     *member // the machine's identity for connections; nil: none
	refusals refusals

	given   []string                 // addresses that it was made with
	resolve func() ([]string, error) // called for new addresses when no server answers; nil: there are none
	looked  time.Time                // when it was last called
	learned func([]string)           // called when the leader names other servers than before
	silence func(Silence)            // called with the reason why calls wait

	networks func(back, front string) // called with the cluster's networks when the leader names them
	alive    context.Context
	end      context.CancelFunc

	toldSilence  sync.Once
	levelChecked atomic.Bool // the leader is not too old

	mu     sync.Mutex
	list   []string // addresses to try, in order; each once, or missed would go round in a circle
	conns  map[string]*grpc.ClientConn
	now    string // the server to ask first
	term   uint64 // the latest term that the client has heard of
	closed bool

	complaints complaints

	fetching    sync.WaitGroup // fetch
	closing     bool           // no further fetch starts
	named       []string       // last passed to learned; used only by fetch
	refreshing  bool
	refreshed   time.Time // when the list was asked for
	refreshedAt string    // and from which server
}

// Option configures a Client.
type Option func(*Client)

// WithDialOptions adds gRPC options to every connection, such as credentials, or the dialer of a
// test.
func WithDialOptions(options ...grpc.DialOption) Option {
	return func(c *Client) { c.dial = append(c.dial, options...) }
}

// WithLearned makes the client call f with the servers' addresses after its first call, and
// whenever they change. Close waits up to a second for them, so that a short-lived client learns
// them too. f must not call the client.
func WithLearned(f func(addresses []string)) Option {
	return func(c *Client) { c.learned = f }
}

// WithNetworks makes the client call f with the parameters net.back and net.front, soon after the
// first call and at intervals. f must not call the client.
func WithNetworks(f func(back, front string)) Option {
	return func(c *Client) { c.networks = f }
}

// WithResolver makes the client call f for new addresses while no server answers, since all of them
// may have moved. It does so at most once a second.
func WithResolver(f func() ([]string, error)) Option {
	return func(c *Client) { c.resolve = f }
}

// New returns a client of the metadata servers at the client addresses HOST:PORT (discovery.Resolve
// gives them). It connects with the first call.
func New(addrs []string, options ...Option) (*Client, error) {
	if len(addrs) == 0 {
		return nil, ErrNoServers
	}
	c := &Client{
		given: append([]string(nil), addrs...),
		list:  distinct(addrs),
		now:   addrs[0],
		conns: map[string]*grpc.ClientConn{},
		dial:  defaultOptions(),

		complaints: complaints{checking: map[string]bool{}},
	}
	for _, o := range options {
		o(c)
	}
	c.alive, c.end = context.WithCancel(context.Background())
	c.MetaClient = metapb.NewMetaClient(c)
	c.FilesClient = metapb.NewFilesClient(c)
	c.ChunkServersClient = metapb.NewChunkServersClient(c)
	c.EventsClient = metapb.NewEventsClient(c)
	c.HistoryClient = metapb.NewHistoryClient(c)
	c.TargetsClient = targetpb.NewTargetsClient(c)
	for _, a := range addrs {
		if _, err := c.conn(a); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	return c, nil
}

// distinct returns the addresses in their order, each once.
func distinct(addresses []string) (list []string) {
	for _, a := range addresses {
		if !slices.Contains(list, a) {
			list = append(list, a)
		}
	}
	return list
}

func defaultOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithNoProxy(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessage), grpc.MaxCallSendMsgSize(maxMessage)),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveInterval, Timeout: keepaliveTimeout}),
		grpc.WithDisableServiceConfig(),
		grpc.WithIdleTimeout(0),
		grpc.WithReadBufferSize(bufferSize),
		grpc.WithStaticStreamWindowSize(receiveWindow), grpc.WithStaticConnWindowSize(receiveWindow),
		grpc.WithContextDialer(dialTCP),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 20 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 500 * time.Millisecond},
			MinConnectTimeout: connectTimeout,
		}),
	}
}

func dialTCP(ctx context.Context, address string) (net.Conn, error) {
	return (&net.Dialer{Timeout: dialTimeout, Control: transport.SmallSegments}).DialContext(ctx, "tcp", address)
}

// Close ends all connections and the calls on them.
func (c *Client) Close() error {
	c.mu.Lock()
	c.closing = true
	c.mu.Unlock()
	if c.learned != nil {
		c.fetching.Wait()
	}
	err := c.shut()
	c.fetching.Wait()
	return err
}

func (c *Client) shut() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.end()
	var errs []error
	for _, conn := range c.conns {
		errs = append(errs, conn.Close())
	}
	c.conns = nil
	return errors.Join(errs...)
}

// conn returns the connection to the server at an address, and makes it if there is none.
func (c *Client) conn(address string) (*grpc.ClientConn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, status.Error(codes.Canceled, "the client is closed")
	}
	if conn, ok := c.conns[address]; ok {
		return conn, nil
	}
	conn, err := grpc.NewClient("passthrough:///"+address, append([]grpc.DialOption{c.transport(address), c.agent()}, c.dial...)...)
	if err != nil {
		return nil, fmt.Errorf("metadata server %s: %w", address, err)
	}
	c.conns[address] = conn
	return conn, nil
}

// Leader returns the address of the server that calls begin at: the last known leader.
func (c *Client) Leader() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now
}

// missed notes that the server at the address did not answer as leader, and picks the next one: the
// hint, or else the next in the list. It tells whether a round is over.
func (c *Client) missed(address, hint string) (wrapped bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.now != address {
		return false // another call has moved on already
	}
	if hint != "" && hint != address && c.learn(hint) {
		c.now = hint
		return false
	}
	i := slices.Index(c.list, address)
	if wrapped = i < 0 || i+1 >= len(c.list); wrapped {
		c.lookAgain()
	}
	c.now = c.list[(i+1)%len(c.list)]
	return wrapped
}

// resolveInterval is the shortest time between two calls of the resolver.
const resolveInterval = time.Second

// lookAgain calls the resolver in a goroutine of its own, so that the caller does not wait. c.mu is
// held.
func (c *Client) lookAgain() {
	if c.resolve == nil || c.closed || time.Since(c.looked) < resolveInterval {
		return
	}
	c.looked = time.Now()
	go func() {
		found, err := c.resolve()
		if err != nil || len(found) == 0 {
			return
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.given = found
		for _, a := range found {
			c.learn(a)
		}
	}()
}

// learn adds a server to the list, unless the list is full.
func (c *Client) learn(address string) bool {
	if slices.Contains(c.list, address) {
		return true
	}
	if len(c.list) >= maxLearned {
		return false
	}
	c.list = append(c.list, address)
	return true
}
