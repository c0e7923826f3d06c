package blockstore

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"pstorage/blockstore/cache"
	"pstorage/cs/wire"
	"pstorage/cs/wire/access"
	"pstorage/meta/metapb"
	"pstorage/meta/rules"
	"pstorage/meta/trust"
)

// Timing. The cluster sets the lease's length. The metadata servers count it from when they
// received the last renewal, the holder from when it sent that. So the holder stops well before
// another client gets the lease.
const (
	defaultLease   = 6 * time.Second
	renewInterval  = time.Second
	renewTimeout   = time.Second // of one attempt
	callDeadline   = 3 * time.Second
	slowDeadline   = 20 * time.Second // of calls that wait for a disk, while the server answers pings
	redialTimeout  = 500 * time.Millisecond
	redialInterval = time.Second // pause before an unreachable server is dialled again
	shortLife      = 2 * time.Second
	watchInterval  = 250 * time.Millisecond
	// admissionGrace is how long the client waits for a server that is restarting, or is up and not
	// admitted yet, before it gives up the replicas there.
	admissionGrace = 1500 * time.Millisecond
	// promotionGrace is how long a rebuilt replica may refuse reads. The leader commits it as in sync
	// before it tells the server.
	promotionGrace = 5 * time.Second
	rpcTimeout     = 5 * time.Second
	firstBackoff   = 10 * time.Millisecond
	lastBackoff    = 500 * time.Millisecond
	stuckBackoff   = 250 * time.Millisecond // the longest, while a chunk is stuck
	// A chunk is marked clean when it has been idle for cleanTicks times cleanInterval. Marking syncs
	// its files, and the next write waits for that. By then the kernel's own writeback (30 s on
	// Linux) has left little to sync.
	cleanInterval = time.Second
	cleanTicks    = 40
	closeTimeout  = 4 * time.Second // for requests in flight
)

// Limits.
const (
	allocateBatch = 64    // chunks created with one call
	allocators    = 2     // calls in flight: replicas are created for one while the other is committed
	allocateAhead = 2     // chunks created beyond the one that a sequential writer is in
	mapBatch      = 4096  // chunks whose maps one GetChunks returns, or that one Drop names
	bumpBatch     = 16384 // chunks in one OpBump
	reconcilers   = 8     // chunks reconciled at a time
)

// Conn is a session with a chunk server: a *wire.Conn, or a test's own that carries calls in
// memory.
type Conn interface {
	// Send starts the calls and never waits.
	Send(calls []*wire.Call)
	// Oldest returns the age of the oldest call without an answer.
	Oldest() time.Duration
	Close(err error)
	Closed() <-chan struct{}
}

// Dialer opens a session. With ErrNotHere it leaves that to the client.
type Dialer func(ctx context.Context, addr string, hello wire.Hello) (Conn, error)

// member is a Meta that knows how this machine proves who it is, as that of package client does.
type member interface {
	Node() *trust.Node // nil: it does not
}

// newGuard makes connections to chunk servers prove what those to the metadata servers do.
func newGuard(cfg *Config) *access.Guard {
	node := &trust.Node{Credentials: func() (*trust.Credentials, error) { return nil, trust.ErrNoCredentials }}
	if m, ok := cfg.Meta.(member); ok && m.Node() != nil {
		node = m.Node()
	}
	return access.New(node, access.Rules{}, cfg.Logger)
}

// dial opens a session with a chunk server.
func (c *Client) dial(ctx context.Context, addr string, hello wire.Hello) (Conn, error) {
	if c.cfg.Dial != nil {
		if conn, err := c.cfg.Dial(ctx, addr, hello); !errors.Is(err, ErrNotHere) {
			return conn, err
		}
	}
	conn, err := c.guard.Dial(ctx, addr, hello)
	if err != nil {
		return nil, err
	}
	return conn, nil
}

// Config is what a Client needs.
type Config struct {
	Meta     metapb.MetaClient
	Identity Identity
	// ClusterID identifies the cluster to chunk servers; zero: the client asks Meta for it.
	ClusterID [16]byte
	// Host identifies this machine, whose replicas are read first. Empty: its host name.
	Host string
	// HostID identifies the host in attachments. Chunk servers append it to a default host name such
	// as localhost. It may be empty.
	HostID   string
	Logger   *slog.Logger          // nil: none
	Registry prometheus.Registerer // nil: none
	Dial     Dialer                // nil: the client's own, over the network
	Cache    *cache.Cache          // serves reads of volumes; the caller closes it after the client. nil: none
	LeftOut  rules.Set             // set by tests
}

func (c *Config) complete() {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Host == "" {
		c.Host, _ = os.Hostname() // without one, no replica is preferred
	}
}

// OpenOptions modify Open.
type OpenOptions struct {
	// ReadOnly refuses writes. The client takes the lease all the same, as only its holder may read
	// a file that can be written.
	ReadOnly bool
	// WaitLimit is how long a request waits for replicas that cannot be reached, before it fails
	// with ErrUnavailable; 0: for ever.
	WaitLimit time.Duration
	// RoomWait is how long a write waits for space in a full cluster, before it fails with
	// ErrNoSpace; 0: it fails at once.
	RoomWait time.Duration
	// Incoming is the id of the snapshot whose import into the file continues. Without it, Open
	// refuses a file that is being imported into.
	Incoming []byte
	// SetsLength: the user sets the file's length (Volume.SetLength), byte by byte, and the device
	// reaches up to the capacity. Without it, the device has the file's length, in whole sectors.
	SetsLength bool
	// KeepsLength: a file that ends within a sector is extended to the end of that sector only when
	// the user changes it. Without it, Open does that, unless ReadOnly is set.
	KeepsLength bool
	// File is the file's number, in place of its path; 0: the path counts.
	File uint64
	// Now has Open fail soon if another client keeps the file open, instead of waiting for it.
	Now bool
	// Resumes is the Volume.DataEpoch under which the user has held the file, and lost the lease.
	Resumes uint64
	// Forwards is for front ends that share volumes (package target/forward). An error of Open may
	// then name the holder (RouteOf), and the user must call Volume.ConfirmAttachments.
	Forwards bool
	// Since is the revision of the attachments under which a forwarding front end opened the volume.
	Since *uint64

	brief     bool      // opened by a takeover, for a moment: losing the lease is no fault
	leftOut   rules.Set // set by tests
	idleTicks uint8     // set by tests: ticks of idleness instead of cleanTicks
}
