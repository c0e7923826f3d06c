package exports

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"pstorage/blockstore/block"
	"pstorage/internal/lockfile"
	"pstorage/internal/process"
	"pstorage/target/vhost"
)

// Config configures a Manager.
type Config struct {
	Dir     string // of the sockets
	File    string // in which the exports are saved
	Volumes Volumes
	Server  *vhost.Server
	Logger  *slog.Logger
}

// Manager serves the exports of a host.
type Manager struct {
	cfg     Config
	lock    *lockfile.Lock
	control *net.UnixListener

	mu      sync.Mutex
	exports map[string]*served
	closed  bool
}

// served is an export with its socket.
type served struct {
	record
	socket *vhost.Socket // nil: it could not be created
	err    error         // why
}

// Start recreates the saved sockets and accepts commands. It fails if another process manages the
// directory.
func Start(cfg Config) (_ *Manager, err error) {
	records, err := loadRecords(cfg.File)
	if err != nil {
		return nil, err
	}
	if err := makeDirs(cfg.Dir); err != nil {
		return nil, err
	}
	m := &Manager{cfg: cfg, exports: map[string]*served{}}
	if m.lock, err = lockfile.Take(filepath.Join(privateDir(cfg.Dir), "lock")); err != nil {
		return nil, err
	}
	if m.control, err = listen(cfg.Dir, controlPath(cfg.Dir), os.Geteuid()); err != nil {
		m.lock.Release()
		return nil, err
	}
	for _, r := range records {
		if m.exports[r.Name] = m.serve(r); m.exports[r.Name].err != nil {
			cfg.Logger.Error("vhost: cannot create the socket", "volume", r.Name, "error", m.exports[r.Name].err)
		}
	}
	go m.acceptCommands()
	return m, nil
}

func (m *Manager) serve(r record) *served {
	l, err := listen(m.cfg.Dir, socketPath(m.cfg.Dir, r.Name), r.Owner)
	if err != nil {
		return &served{record: r, err: err}
	}
	open := func(ctx context.Context, pid int) (block.Device, block.VolumeInfo, error) {
		return m.open(ctx, r, process.Identity(pid))
	}
	return &served{record: r, socket: m.cfg.Server.Serve(l, vhost.Export{Name: r.Name, ReadOnly: r.ReadOnly, MemorySlots: r.MemorySlots, Open: open})}
}

// Retry creates the sockets that could not be created so far, and returns why one is still missing.
func (m *Manager) Retry() (failure error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, e := range m.sorted() {
		if e.err == nil || m.closed {
			continue
		}
		again := m.serve(e.record)
		if m.exports[e.Name] = again; again.err != nil && failure == nil {
			failure = fmt.Errorf("cannot create the socket of export %s: %w", e.Name, again.err)
		}
	}
	return failure
}

// open opens the volume of an export for a hypervisor, which then keeps its access while it runs.
func (m *Manager) open(ctx context.Context, r record, client string) (block.Device, block.VolumeInfo, error) {
	grants := grantsOf(m.cfg.Dir, r)
	device, info, err := m.cfg.Volumes.Open(ctx, r.Volume, grants.of(client))
	if err != nil {
		return nil, info, err
	}
	if err := grants.add(client, info.ReadOnly); err != nil {
		m.cfg.Logger.Warn("vhost: cannot record the client's access, so new NBD exports apply when it reconnects", "volume", r.Name, "error", err)
	}
	return device, info, nil
}

// add creates an export. Repeating it with the same options changes nothing.
func (m *Manager) add(ctx context.Context, o Options) (Export, error) {
	o.Volume, o.Name = strings.TrimPrefix(o.Volume, "/"), cmp.Or(o.Name, DefaultName(o.Volume))
	if err := checkName(m.cfg.Dir, o.Name); err != nil {
		return Export{}, err
	}
	ref, info, err := m.cfg.Volumes.Identify(ctx, o.Volume)
	switch {
	case errors.Is(err, block.ErrNotFound):
		return Export{}, errorf(ErrNotFound, "%s: no such volume or snapshot", o.Volume)
	case errors.Is(err, vhost.ErrDenied):
		return Export{}, errorf(ErrRefused, "%s: %v", o.Volume, err)
	case err != nil:
		return Export{}, errorf(ErrUnavailable, "%s: %v", o.Volume, err)
	}
	e, err := m.insert(ctx, record{Name: o.Name, Volume: ref, ReadOnly: o.ReadOnly || info.ReadOnly, Owner: o.Owner, MemorySlots: o.MemorySlots})
	if err != nil {
		return Export{}, err
	}
	return m.describe(e, o.Volume), nil
}

func (m *Manager) insert(ctx context.Context, r record) (*served, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	old := m.exports[r.Name]
	switch {
	case m.closed:
		return nil, errStopping
	case old != nil && (old.Volume.ID != r.Volume.ID || old.Volume.UUID != r.Volume.UUID):
		return nil, errorf(ErrRefused, "export %s exists for another volume; remove it with \"pstorage vhost unexport\", or use --as", r.Name)
	case old != nil && (old.ReadOnly != r.ReadOnly || old.Owner != r.Owner || old.MemorySlots != r.MemorySlots):
		return nil, errorf(ErrRefused, "export %s exists with another mode or owner; remove it with \"pstorage vhost unexport\", or use --as", r.Name)
	case old != nil && old.err == nil:
		return old, nil
	case old == nil && len(m.exports) >= maxExports:
		return nil, errorf(ErrRefused, "this host has reached the limit of %d exports", maxExports)
	}
	e := m.serve(r)
	if e.err != nil {
		return nil, fmt.Errorf("cannot create the socket: %w", e.err)
	}
	if err := saveRecords(m.cfg.File, append(m.recordsExcept(r.Name), r)); err != nil {
		return nil, errors.Join(err, m.withdraw(ctx, e))
	}
	m.exports[r.Name] = e
	return e, nil
}

var errStopping = errorf(ErrUnavailable, "targetd is stopping; try again when it has restarted")

func (m *Manager) recordsExcept(name string) (records []record) {
	for _, e := range m.sorted() {
		if e.Name != name {
			records = append(records, e.record)
		}
	}
	return records
}

// sorted is called with mu held.
func (m *Manager) sorted() []*served {
	return slices.SortedFunc(maps.Values(m.exports), func(a, b *served) int { return strings.Compare(a.Name, b.Name) })
}

// remove removes an export. Unless force is set, no hypervisor may be connected to it.
func (m *Manager) remove(ctx context.Context, name string, force bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	e := m.exports[name]
	switch {
	case m.closed:
		return errStopping
	case e == nil:
		return errorf(ErrNotFound, "this host has no export named %s", name)
	case !force && m.describe(e, "").Connections > 0:
		return errorf(ErrRefused, "export %s is in use; shut down the guest or detach its disk, or use --force", name)
	}
	if err := saveRecords(m.cfg.File, m.recordsExcept(name)); err != nil {
		return err
	}
	delete(m.exports, name)
	return m.withdraw(ctx, e)
}

// withdraw removes a socket, ends its connections, and revokes their access.
func (m *Manager) withdraw(ctx context.Context, e *served) error {
	err := os.Remove(socketPath(m.cfg.Dir, e.Name))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return errors.Join(err, e.close(ctx), grantsOf(m.cfg.Dir, e.record).revoke())
}

func (e *served) close(ctx context.Context) error {
	if e.socket == nil {
		return nil
	}
	return e.socket.Close(ctx)
}

// list describes all exports. It shows the saved name of a volume that cannot be looked up.
func (m *Manager) list(ctx context.Context) []Export {
	m.mu.Lock()
	all := m.sorted()
	m.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	out := make([]Export, len(all))
	for i, e := range all {
		name, err := m.cfg.Volumes.Name(ctx, e.Volume)
		switch out[i] = m.describe(e, cmp.Or(name, e.Volume.Name)); {
		case errors.Is(err, block.ErrNotFound):
			out[i].Problem = "the volume or snapshot was deleted"
		case errors.Is(err, vhost.ErrDenied):
			out[i].Problem = err.Error()
		}
	}
	return out
}

func (m *Manager) describe(e *served, volume string) Export {
	out := Export{Name: e.Name, Volume: volume, Socket: socketPath(m.cfg.Dir, e.Name), ReadOnly: e.ReadOnly, Owner: e.Owner, MemorySlots: e.MemorySlots}
	if e.socket == nil {
		out.Problem = e.err.Error()
	} else {
		out.Connections, out.Problem = e.socket.Status()
	}
	return out
}

// Close closes all sockets, and waits until their volumes are closed or ctx ends. The exports stay
// saved.
func (m *Manager) Close(ctx context.Context) error {
	_ = m.control.Close() // fails only if it is closed already
	m.mu.Lock()
	defer m.mu.Unlock()
	defer m.lock.Release()
	m.closed = true
	all := m.sorted()
	errs := make([]error, len(all))
	var group sync.WaitGroup
	for i, e := range all {
		group.Go(func() { errs[i] = e.close(ctx) })
	}
	group.Wait()
	if err := cmp.Or(errs...); err != nil {
		return fmt.Errorf("vhost: shutdown failed: %w", err)
	}
	return nil
}
