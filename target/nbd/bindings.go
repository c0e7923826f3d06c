package nbd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"pstorage/blockstore/block"
	"pstorage/internal/process"
)

// LocalClientPrefix, with the host's boot ID, stands for the local clients whose processes a server
// cannot see.
const LocalClientPrefix = "local:"

// Binding is the data that a client uses under an export name.
type Binding struct {
	Export string
	Client string // a process, or an address
	Volume string // the volume's ID and Contents
	Owner  uint64 // stands for the client's overlapping connections to one server; never 0
}

// BindingStore keeps bindings beyond the end of a server.
type BindingStore interface {
	// Add records a binding, unless the client has one to another volume. It returns the volume of an
	// earlier binding, but may omit one with the same owner and volume.
	Add(ctx context.Context, b Binding) (recorded string, err error)
	// Remove deletes a binding. A shared store keeps it if another owner has added it since.
	Remove(b Binding) error
}

// bindings keeps clients from reconnecting to other data. QEMU reconnects by name, possibly long
// after it lost the connection, and would continue on whichever data has the name by then.
//
// A process of this host is recognized exactly. Of other clients only the address is known, so a
// lost connection blocks all clients of that address until an administrator unblocks it.
type bindings struct {
	processes processBindings
	addresses BindingStore // nil: none
	log       *slog.Logger

	mu     sync.Mutex
	shared map[bindingKey]*sharedBinding
}

type bindingKey struct{ export, client string }

// sharedBinding is the state of a record that overlapping connections use.
type sharedBinding struct {
	record    Binding // without Volume
	store     BindingStore
	byAddress bool
	users     int // guarded by bindings.mu

	mu      sync.Mutex
	members []*binding
	// lost: a client of the address has lost a connection, and may still return. Another connection
	// disproves that only by writing, because one that only reads may be a backup.
	lost bool
}

// binding is one connection's share of a record. A nil binding has no record.
type binding struct {
	all    *bindings
	shared *sharedBinding
	conn   atomic.Pointer[conn] // nil: transmission has not begun
}

func newBindings(cfg Config, log *slog.Logger) *bindings {
	all := &bindings{processes: processBindings{cfg.Bindings, log}, addresses: cfg.AddressBindings, log: log, shared: map[bindingKey]*sharedBinding{}}
	all.processes.removeEnded()
	return all
}

// identify returns the client that a connection is recorded for, or "" if it needs no record.
func (all *bindings) identify(nc net.Conn, a *handshakeResult) (client string, byAddress bool) {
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
		client = all.processes.identify(nc, a.info.Name)
	}
	switch {
	case client != "" || all.addresses == nil || !likeQEMU || a.readOnly:
		return client, false
	case !address.IsValid() || address.IsLoopback(): // these name no host
		return LocalClientPrefix + process.Boot(), true
	}
	return address.String(), true
}

// bind records the volume that a client has opened, and fails if it has lost a connection to other
// data of that name. If it has lost one to the same data, its next flush reports the writes that
// were lost meanwhile (R9loss).
func (all *bindings) bind(ctx context.Context, nc net.Conn, a *handshakeResult) (*binding, error) {
	client, byAddress := all.identify(nc, a)
	if client == "" {
		return nil, nil
	}
	b := &binding{all: all, shared: all.acquire(bindingKey{a.info.Name, client}, byAddress)}
	resumes, err := b.add(ctx, fmt.Sprintf("%x %d", a.info.ID, a.info.Contents))
	if err != nil {
		all.release(b.shared)
		all.log.Warn("nbd: refusing a client", "volume", a.info.Name, "client", client, "error", err)
		return nil, err
	}
	if resumes {
		block.Resumed(a.device)
	}
	return b, nil
}

func (all *bindings) acquire(key bindingKey, byAddress bool) *sharedBinding {
	all.mu.Lock()
	defer all.mu.Unlock()
	s := all.shared[key]
	if s == nil {
		s = &sharedBinding{record: Binding{Export: key.export, Client: key.client, Owner: newOwner()}, store: all.processes, byAddress: byAddress}
		if byAddress {
			s.store = all.addresses
		}
		all.shared[key] = s
	}
	s.users++
	return s
}

func newOwner() uint64 { return rand.Uint64() | 1 }

func (all *bindings) release(s *sharedBinding) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if s.users--; s.users == 0 {
		delete(all.shared, bindingKey{s.record.Export, s.record.Client})
	}
}

// add reports whether the binding follows a lost connection, as opposed to being the first or a
// parallel one.
func (b *binding) add(ctx context.Context, volume string) (resumes bool, err error) {
	s := b.shared
	s.mu.Lock()
	defer s.mu.Unlock()
	record := s.record
	record.Volume = volume
	recorded, err := s.store.Add(ctx, record)
	switch {
	case err != nil:
		return false, fmt.Errorf("cannot check whether the client is reconnecting: %w", err)
	case recorded != "" && recorded != volume:
		return false, b.refusal()
	}
	resumes = (recorded != "" || s.lost || len(s.members) > 0) && !slices.ContainsFunc(s.members, (*binding).connected)
	s.lost, s.members = s.lost || resumes, append(s.members, b)
	return resumes, nil
}

func (b *binding) refusal() error {
	r := b.shared.record
	if b.shared.byAddress {
		return fmt.Errorf("it was replaced or rolled back after a client at %[2]s lost its connection; "+
			"stop that guest or client, and then run: pstorage nbd unblock '%[1]s' %[2]s", strings.ReplaceAll(r.Export, "'", `'\''`), r.Client)
	}
	return fmt.Errorf("it was replaced or rolled back while this process was using it; restart the guest or client, "+
		"or delete %s if it has detached the disk", b.all.processes.path(r))
}

// connected is false once the client can have seen the end of the connection.
func (b *binding) connected() bool {
	c := b.conn.Load()
	if c == nil {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.broken
}

func (b *binding) transmits(c *conn) {
	if b != nil {
		b.conn.Store(c)
	}
}

// end removes the record with the last connection, unless a client may still reconnect.
func (b *binding) end(byClient bool) {
	if b == nil {
		return
	}
	s := b.shared
	defer b.all.release(s)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch c := b.conn.Load(); {
	case !byClient:
		s.lost = true
	case c == nil: // the client has left during the negotiation
	case !s.byAddress, c.presence.wrote.Load():
		s.lost = false
	}
	if s.members = slices.DeleteFunc(s.members, func(other *binding) bool { return other == b }); len(s.members) > 0 || s.lost {
		return
	}
	if err := s.store.Remove(s.record); err != nil {
		b.all.log.Warn("nbd: cannot record that the client has disconnected", "volume", s.record.Export, "client", s.record.Client, "error", err)
	}
	s.record.Owner = newOwner() // a late removal must not delete the record of a waiting connection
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
