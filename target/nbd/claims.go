package nbd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"
	"syscall"
	"time"

	"pstorage/blockstore/block"
	"pstorage/internal/claim"
	"pstorage/internal/process"
	"pstorage/internal/retry"
	"pstorage/internal/shell"
)

// LocalClientPrefix, with the host's boot ID, stands for the local clients whose processes a server
// cannot see.
const LocalClientPrefix = claim.LocalPrefix

// claims keeps clients from reconnecting to other data (package claim). A process of this host is
// recognized exactly. Of other clients only the address is known.
type claims struct {
	local                processClaims
	processes, addresses claim.Tracker
	log                  *slog.Logger
}

// connClaim is the claim of one connection. A nil connClaim stands for none.
type connClaim struct {
	use     *claim.Use
	log     *slog.Logger
	pending bool                 // it is stored before the first write; used by the receiver
	hasRead bool                 // used by the receiver
	conn    atomic.Pointer[conn] // nil: transmission has not begun
}

func newClaims(cfg Config, log *slog.Logger) *claims {
	all := &claims{local: processClaims{cfg.Bindings, log}, log: log}
	all.processes.Store, all.addresses.Store = all.local, cfg.AddressBindings
	all.local.removeEnded()
	return all
}

// identify returns the client that a connection is recorded for, or "" if it needs no record.
func (all *claims) identify(nc net.Conn, a *handshakeResult) (client string, byAddress bool) {
	if _, isSocket := nc.(syscall.Conn); !isSocket || !a.structured { // the process may only hand the socket to the kernel
		return "", false
	}
	address := clientAt(nc).Address
	likeQEMU := a.features.contexts > 0 // it always selects one
	if address.IsValid() && !likeQEMU {
		return "", false
	}
	floats := false
	if address = address.WithZone(""); address.IsValid() && !address.IsLoopback() && isLocal(nc) {
		own, _ := net.InterfaceAddrs() // without them, the address counts as fixed
		stable := stableAddress(address, own)
		address, floats = stable, stable != address
	}
	if !floats { // otherwise the next front end may be on another host
		client = all.local.identify(nc, a.info.Name)
	}
	switch {
	case client != "" || all.addresses.Store == nil || !likeQEMU || a.readOnly:
		return client, false
	case !address.IsValid() || address.IsLoopback(): // these name no host
		return LocalClientPrefix + process.Boot(), true
	}
	return address.String(), true
}

// open fails if the client has a claim to other data of the export's name. If it has lost a
// connection to the same data, its next flush reports the writes that were lost meanwhile (R9loss).
func (all *claims) open(ctx context.Context, nc net.Conn, a *handshakeResult) (*connClaim, error) {
	client, byAddress := all.identify(nc, a)
	if client == "" {
		return nil, nil
	}
	tracker, wanted := &all.processes, claim.Claim{Name: a.info.Name, Client: client, Data: claim.Data(a.info.ID, a.info.Contents)}
	if byAddress {
		tracker = &all.addresses
	}
	c := &connClaim{log: all.log.With("volume", wanted.Name, "client", client), pending: byAddress}
	var err error
	if c.use, err = tracker.Open(ctx, wanted, c.connected); err == nil && (!byAddress || c.use.IsStale()) {
		if err = c.use.Hold(ctx); err != nil {
			c.end(false)
		}
	}
	switch {
	case errors.Is(err, claim.ErrOtherData) && byAddress:
		err = fmt.Errorf("it was replaced or rolled back after a client at %[2]s used it and lost its connection; "+
			"stop that guest or client, and then run: pstorage nbd unblock %[1]s %[2]s", shell.Quote(wanted.Name), client)
	case errors.Is(err, claim.ErrOtherData):
		err = fmt.Errorf("it was replaced or rolled back while this process was using it; restart the guest or client, "+
			"or delete %s if it has detached the disk", all.local.path(wanted))
	case err != nil:
		err = fmt.Errorf("cannot check whether the client is reconnecting: %w", err)
	default:
		if c.use.Resumes {
			block.Resumed(a.device)
		}
		return c, nil
	}
	c.log.Warn("nbd: refusing a client", "error", err)
	return nil, err
}

// claimBefore stores a pending claim before a request that shows the client to be a writer. Like a
// write to a new chunk, it waits for the metadata servers.
func (c *conn) claimBefore(cmd uint16) error {
	if c.claim == nil || !c.claim.pending || !c.claim.showsWriter(cmd) {
		return nil
	}
	c.flush()
	for {
		// After ErrOtherData, the name has passed to other data while this connection keeps its own.
		err := c.claim.use.Hold(c.server.ctx)
		if err == nil || errors.Is(err, claim.ErrOtherData) {
			c.claim.pending = false
			return nil
		}
		c.claim.log.Warn("nbd: cannot save the client's claim", "error", err)
		if c.ending.Load() || retry.Sleep(c.ctx, time.Second) != nil {
			return err
		}
	}
}

// showsWriter notes a request. A flush after reads proves nothing, because QEMU flushes every disk
// that it closes. As the first request, it comes from a writer that has reconnected.
func (c *connClaim) showsWriter(cmd uint16) bool {
	if cmd == cmdRead || cmd == cmdBlockStatus || cmd == cmdCache {
		c.hasRead = true
		return false
	}
	return cmd != cmdFlush || !c.hasRead
}

// connected is false once the client can have seen the end of the connection.
func (c *connClaim) connected() bool {
	conn := c.conn.Load()
	if conn == nil {
		return true
	}
	conn.mu.Lock()
	defer conn.mu.Unlock()
	return !conn.broken
}

func (c *connClaim) transmits(conn *conn) {
	if c != nil {
		conn.claim = c
		c.conn.Store(conn)
	}
}

// end removes the claim with the last connection, unless the client may still reconnect. One that
// leaves during the negotiation may have failed to reconnect.
func (c *connClaim) end(byClient bool) {
	if c == nil {
		return
	}
	if err := c.use.End(context.Background(), byClient && (c.conn.Load() != nil || !c.use.Resumes)); err != nil {
		c.log.Warn("nbd: cannot record that the client has disconnected", "error", err)
	}
}

// endedByClient reports whether the result of a connection proves that its client has closed it. A
// TCP reset does not, because a firewall can send one without the client's knowledge.
func endedByClient(nc net.Conn, err error) bool {
	return err == nil || (errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)) && !clientAt(nc).Address.IsValid()
}

// stableAddress returns the address by which other hosts will know a client of this host. One that
// connects to a floating address uses that as its source, until the address moves away.
func stableAddress(source netip.Addr, own []net.Addr) netip.Addr {
	stable := source
	for _, a := range own {
		p, err := netip.ParsePrefix(a.String())
		switch {
		case err != nil || p.IsSingleIP() || !p.Contains(source):
		case p.Addr() == source:
			return source
		case stable == source:
			stable = p.Addr()
		}
	}
	return stable
}
