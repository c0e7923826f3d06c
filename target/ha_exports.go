package target

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"

	"pstorage/ha/address"
	"pstorage/meta/metapb"
	"pstorage/target/nbd"
)

// defaultNBDPort is the port that IANA has assigned to NBD.
const defaultNBDPort = "10809"

// movingExports are the NBD exports with addresses of their own, which move from node to node. Each
// is served at its own address while this node has it.
type movingExports struct {
	server  *nbd.Server
	exports *NBDExports
	listen  func(ctx context.Context, address string) (net.Listener, error)
	report  func() // has the leader told of the present connections
	log     *slog.Logger

	mu        sync.Mutex
	joined    bool
	listeners map[string]net.Listener // by name: the exports that are served
	open      map[string][]*os.File   // sockets of connections that have ended, which are silent
	followers map[string][]string     // by name: other exports of the same volume that clients have asked for
}

// reportingListener has each connection reported to the leader at once. The next node resets only
// those that were reported, and an NBD client has no timer of its own.
type reportingListener struct {
	net.Listener
	report func()
}

// Accept implements net.Listener.
func (l *reportingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil {
		l.report()
	}
	return c, err
}

// serves reports whether this node serves an export with an address.
func (m *movingExports) serves(name string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.listeners[name] != nil
}

// admitFollower reports whether this node serves an export with an address. If so, the connections
// to follower, another export of its volume, end when it moves.
func (m *movingExports) admitFollower(name, follower string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.listeners[name] == nil {
		return false
	}
	if !slices.Contains(m.followers[name], follower) {
		m.followers[name] = append(m.followers[name], follower)
	}
	return true
}

// group returns an export with its followers.
func (m *movingExports) group(name string) []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return append([]string{name}, m.followers[name]...)
}

// forgetFollowers is called when no connection to the export's group is left.
func (m *movingExports) forgetFollowers(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.followers, name)
}

func (m *movingExports) decides() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.joined
}

func (m *movingExports) join(joined bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.joined = joined
}

// listenAddress returns an export's address as IP:PORT.
func listenAddress(e *metapb.Export) string {
	if _, _, err := net.SplitHostPort(e.Address); err != nil {
		return net.JoinHostPort(e.Address, defaultNBDPort)
	}
	return e.Address
}

// begin listens at the export's address.
func (m *movingExports) begin(ctx context.Context, e *metapb.Export) error {
	if m.serves(e.Name) {
		return nil
	}
	at := listenAddress(e)
	l, err := m.listen(ctx, at)
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := ctx.Err(); err != nil { // the node has lost its lease meanwhile
		return errors.Join(err, l.Close())
	}
	m.listeners[e.Name] = l
	go func() {
		if err := m.server.Serve(&reportingListener{l, m.report}); err != nil && !errors.Is(err, net.ErrClosed) {
			m.log.Error("listener failed", "export", e.Name, "address", at, "error", err)
		}
	}()
	return nil
}

// end stops listening, so that nobody connects any more.
func (m *movingExports) end(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if l := m.listeners[name]; l != nil {
		_ = l.Close()
		delete(m.listeners, name)
	}
}

func (m *movingExports) keep(name string, open []*os.File) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.open[name] = append(m.open[name], open...)
}

// hangUp closes the sockets of connections that have ended. Unless it is silent, the clients
// notice, and connect again.
func (m *movingExports) hangUp(name string, silent bool) {
	m.mu.Lock()
	open := m.open[name]
	delete(m.open, name)
	m.mu.Unlock()
	for _, file := range open {
		if silent {
			_ = address.Silence(file) // otherwise the client hears of it, and connects to the next node a little later
		}
		_ = file.Close()
	}
}

// exportPart is an NBD export with an address of its own.
type exportPart struct {
	all    *movingExports
	name   string
	volume string // that it is of, once it was started
}

// Start implements agent.Part.
func (p *exportPart) Start(ctx context.Context) error {
	records, err := p.all.exports.records(ctx)
	if err != nil {
		return err
	}
	e := named(records, p.name)
	if e == nil {
		return errors.New("the export does not exist")
	}
	p.volume = exportedVolumeOf(e).volume
	d, _, err := p.all.exports.Volumes.Open(ctx, p.volume)
	if err != nil {
		return err
	}
	_ = d.Close() // it stays open for the clients that come now
	if err := p.all.begin(ctx, e); err != nil {
		return err
	}
	p.all.hangUp(p.name, false)
	return nil
}

// Quiesce implements agent.Quiescer.
func (p *exportPart) Quiesce(ctx context.Context) error {
	p.all.end(p.name)
	open, err := p.all.server.Leave(ctx, p.all.group(p.name)...)
	p.all.keep(p.name, open)
	return err
}

// Resume implements agent.Quiescer.
func (p *exportPart) Resume() {
	ctx, cancel := context.WithTimeout(context.Background(), rpcTimeout)
	defer cancel()
	if err := p.Start(ctx); err != nil {
		p.all.log.Warn("cannot resume the export yet", "export", p.name, "error", err) // Check tells the leader
	}
}

// Check implements agent.Checker.
func (p *exportPart) Check(context.Context) error {
	if !p.all.serves(p.name) {
		return errors.New("nothing is listening on its address")
	}
	return nil
}

// Stop implements agent.Part.
func (p *exportPart) Stop(ctx context.Context, force bool) error {
	p.all.end(p.name)
	if force { // requests that wait at the volume fail
		p.all.keep(p.name, p.all.server.Cut(p.all.group(p.name)...))
		if err := p.release(ctx, true); err != nil {
			return err
		}
	}
	open, err := p.all.server.Leave(ctx, p.all.group(p.name)...)
	p.all.keep(p.name, open)
	if err == nil {
		err = p.release(ctx, force)
	}
	if err == nil {
		p.all.forgetFollowers(p.name)
		p.all.hangUp(p.name, true)
	}
	return err
}

func (p *exportPart) release(ctx context.Context, force bool) error {
	switch {
	case p.volume == "":
		return nil
	case force:
		return p.all.exports.Volumes.release(ctx, p.volume, true)
	}
	return p.all.exports.Volumes.handOver(ctx, p.volume)
}

// Suspend implements agent.Part.
func (p *exportPart) Suspend() {
	p.all.end(p.name)
	p.all.keep(p.name, p.all.server.Cut(p.all.group(p.name)...))
}
