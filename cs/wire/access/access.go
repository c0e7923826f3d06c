// Package access makes and accepts the connections of a process to chunk servers, as the metadata
// servers say: plain, or between nodes that prove who they are (package transport).
//
// # DESIGN
//
// A Guard is what all these connections of a process have in common: a chunk server's own, those
// of a client, or both. The leading metadata server tells each process the Rules, again after each
// change (Guard.Follow). What holds:
//
//   - Once the rules say that the cluster is closed, no plain connection is made or accepted, and
//     none is left open. Nothing falls back to one.
//   - A node that the rules name as revoked has no connection, on neither side.
//   - A client needs the role client or admin, another chunk server the role chunks, and a metadata
//     server that takes over a volume its own (Guard.Permit).
//   - While a cluster is being closed, clients prove who they are to those chunk servers that the
//     rules name. Older ones would not understand it.
//   - A change ends at most one connection to each server, and takes none away before there can be
//     a better one (Conn.Outdated). Clients repeat their calls on the next connection.
//
// A Unix socket with a path is plain, and protected by the file's permissions. A server also has an
// abstract one, over which the processes of its host authenticate but do not encrypt (local.go).
//
// No goroutines but those of the listeners. No locks: the rules are replaced as a whole.
//
// # Format: protection.json in a chunk server's folder
//
// The rules, as JSON: {"revision": N, "mode": 0, 1 or 2, "crc": true, "revoked": [UUID...]}. The
// chunk server goes by them from its start on, until it hears of others. A file that cannot be
// understood counts as that of a closed cluster.
package access

import (
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"pstorage/meta/metapb"
	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
)

// settle is how long after a change all processes of a cluster have learned of it.
const settle = 2 * time.Second

// Guard has the rules of a process. It must not be copied.
type Guard struct {
	endpoint transport.Endpoint
	log      *slog.Logger
	strict   atomic.Bool // plain connections are refused in any case
	now      atomic.Pointer[followed]
}

// followed are rules, and since when they are followed.
type followed struct {
	Rules
	mark  uint64
	since time.Time
}

// New returns a guard that goes by the rules until it is told others. The node may have no
// credentials yet: they are looked for with each connection.
func New(node *trust.Node, rules Rules, log *slog.Logger) *Guard {
	g := &Guard{log: log}
	g.now.Store(&followed{Rules: rules, since: time.Now()})
	own := *node
	own.Revoked = func(id uuid.UUID) bool { return g.now.Load().revokes(id) }
	g.endpoint = transport.Endpoint{Node: &own, Mode: g.mode, CRC: func() bool { return g.now.Load().CRC }, Log: log}
	return g
}

func (g *Guard) mode() transport.Mode {
	if g.strict.Load() {
		return transport.Closed
	}
	return g.now.Load().Mode
}

// Strict has plain connections refused from now on, whatever the rules say.
func (g *Guard) Strict() {
	g.strict.Store(true)
	g.endpoint.Recheck()
}

// Follow takes what the metadata servers say, and ends the connections that may not be any more. It
// reports whether the rules are others than before; nil changes nothing.
func (g *Guard) Follow(told *metapb.Protection) (changed bool) {
	have := g.now.Load()
	if told == nil || told.Mark == have.mark {
		return false
	}
	next := &followed{Rules: RulesOf(told), mark: told.Mark, since: time.Now()}
	g.now.Store(next)
	if ended := g.endpoint.Recheck(); ended > 0 {
		g.log.Info("closed chunk server connections that are no longer permitted", "connections", ended)
	}
	return !next.same(&have.Rules)
}

// Mark names what the metadata servers have said last; 0: they have said nothing.
func (g *Guard) Mark() uint64 { return g.now.Load().mark }

// Rules returns those that the guard goes by.
func (g *Guard) Rules() Rules { return g.now.Load().Rules }

// Proves returns the revision of the rules once this machine can prove who it is, else 0.
func (g *Guard) Proves() uint64 {
	if _, err := g.endpoint.Node.Credentials(); err != nil {
		return 0
	}
	return g.now.Load().Revision
}

// isSecured tells whether a chunk server understands who proves its identity.
func (f *followed) isSecured(address string) bool {
	_, found := slices.BinarySearch(f.secured, address)
	return f.Mode == transport.Closed || found
}
