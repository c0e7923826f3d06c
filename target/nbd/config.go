package nbd

import (
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"pstorage/blockstore/block"
	"pstorage/internal/claim"
)

// Config says what a Server exports, and how much of the machine's resources it may use. A limit of
// 0 means the default.
type Config struct {
	Catalog  block.Catalog
	Logger   *slog.Logger          // nil: nothing is logged
	Registry prometheus.Registerer // nil: no metrics
	TLS      TLS                   // zero: none
	Limits   Limits
	// WaitForSpace hides a lack of space from clients without structured replies (space.go).
	WaitForSpace bool
	// Bindings is the directory that records the volumes of local clients (claims.go); empty: none.
	Bindings string
	// AddressBindings records those of other clients; nil: they reconnect by name alone.
	AddressBindings claim.Store
}

// Limits limit what clients can make the server hold.
type Limits struct {
	// Connections is the most that may be open, over all listeners. Further ones are closed at once.
	Connections int
	// Negotiating is the most connections that may wait for their clients during negotiation. For a
	// further one, the one that was silent for longest is closed: an honest client needs milliseconds.
	Negotiating int
	// Negotiation is how long one option may take, from the reply to the one before. All options
	// together may take longer.
	Negotiation time.Duration
	// Requests is how many requests of one connection may be in flight. More wait in the socket.
	Requests int
	// ConnectionBytes is how much memory one connection may use for its requests in flight and for
	// replies that its client has not read.
	ConnectionBytes int64
	// TotalBytes is how much memory all connections may use. Each connection may use shareBytes beyond
	// it, and no volume's connections may use all of it, so that none has to stand still because of
	// others.
	TotalBytes int64
	// Drain is how long a connection that ends may take to send its remaining replies.
	Drain time.Duration
	// Stuck is after what time without progress a connection is closed if others wait for memory.
	Stuck time.Duration
}

const (
	defaultConnections     = 16384            // 2,000 mapped disks have 10,000, including those for polls
	defaultNegotiating     = 4096             // each mapped disk has a long poll, and may reconnect at the same time
	defaultNegotiation     = 30 * time.Second // a volume may only open once another client's lease on it has expired
	defaultRequests        = 1024
	defaultConnectionBytes = 64 << 20
	defaultTotalBytes      = 512 << 20
	defaultDrain           = 5 * time.Second
	defaultStuck           = 30 * time.Second

	// minConnectionBytes has room for the largest request, the buffers of the receiver and of replies,
	// and for rounding.
	minConnectionBytes = block.MaxTransfer + 4<<20
	// shareBytes is how much memory a connection may always use.
	shareBytes = 1 << 20

	// maxOptions is how many options one negotiation may have, with optionsEach more for each export
	// that LIST has named: QEMU asks for three about each.
	maxOptions  = 1 << 14
	optionsEach = 4
	// maxOptionData is the longest option that is evaluated: a name and some information requests, or
	// queries.
	maxOptionData = 64 << 10
	// maxOptionSkip is the longest option that is skipped and answered with TOO_BIG. A longer one ends
	// the connection.
	maxOptionSkip = block.MaxTransfer

	// minimumBlock and preferredBlock are the block sizes that clients are told. Smaller requests
	// work, but are slow (unaligned.go). The maximum payload is block.MaxTransfer.
	minimumBlock   = block.SectorSize
	preferredBlock = block.Size

	// maxQueue is how many replies may wait to be sent. Beyond that the server does not read from the
	// connection.
	maxQueue = 4096
	// maxRefusals is how many replies may wait to be sent when a request is refused.
	maxRefusals = 256
	// maxExtents is how many extents the reply to one BLOCK_STATUS may have.
	maxExtents = 4096
	// maxStatus is how much of the volume one BLOCK_STATUS covers: the device may have to read tables
	// for all of it.
	maxStatus = 64 << 30
	// partBytes is how much a device is asked to trim or to zero at once. It may cut that into pieces.
	partBytes = 4 << 30
	// maxCache is how much one CACHE reads at most, cachePart at a time.
	maxCache  = block.MaxTransfer
	cachePart = 1 << 20
)

func (l Limits) withDefaults() Limits {
	setDefault(&l.Connections, defaultConnections)
	setDefault(&l.Negotiating, defaultNegotiating)
	setDefault(&l.Negotiation, defaultNegotiation)
	setDefault(&l.Requests, defaultRequests)
	setDefault(&l.ConnectionBytes, defaultConnectionBytes)
	setDefault(&l.TotalBytes, defaultTotalBytes)
	setDefault(&l.Drain, defaultDrain)
	setDefault(&l.Stuck, defaultStuck)
	l.ConnectionBytes = max(l.ConnectionBytes, minConnectionBytes)
	l.TotalBytes = max(l.TotalBytes, 2*minConnectionBytes) // a volume has to leave as much as it takes
	return l
}

func setDefault[T int | int64 | time.Duration](v *T, d T) {
	if *v <= 0 {
		*v = d
	}
}
