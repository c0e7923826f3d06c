package datapath

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"path/filepath"
	"sync"
	"time"

	"github.com/google/uuid"

	"pstorage/admin"
	"pstorage/blockstore/block"
	"pstorage/internal/retry"
	"pstorage/internal/smallfile"
	"pstorage/target/nbd"
	"pstorage/target/nbd/attach"
)

// Kinds of devices.
const (
	NBD  = "nbd"
	Loop = "loop"
)

const (
	growTimeout  = 30 * time.Second
	pollInterval = 100 * time.Millisecond
)

// Config describes a Server.
type Config struct {
	Directory string // for the socket and the records
	Overlays  string // the directory for overlays; empty: Directory
	Kind      string // of new devices
	Admin     *admin.Client
	Catalog   block.Catalog // provides the volumes of loop devices and overlays
	NBDServer string        // serves the same catalog to NBD devices
	// Kernel returns the kernel's NBD client. It is called again after a failure, because the module
	// can be loaded at any time.
	Kernel func() (*attach.Host, error)
	// Flush is attach.FlushUnused in another process.
	Flush  func(ctx context.Context, device string, readOnly bool) error
	Logger *slog.Logger
	// WaitForSpace has the writes of loop devices wait for space without a limit.
	WaitForSpace bool
}

// record is what a later server must know about a device.
type record struct {
	Request
	Kind     string `json:"kind"`
	Path     string `json:"path,omitempty"`     // of a loop device
	Instance uint64 `json:"instance,omitempty"` // distinguishes it from later ones with that path
}

// mapping is a device of either kind.
type mapping interface {
	// state returns the device's path if it still exists, and the reason if it has failed.
	state() (path, failure string)
	// refreshSize asks the kernel to read the volume's size again.
	refreshSize() error
	// unmap flushes and removes the device, unless it is in use.
	unmap(ctx context.Context) error
	// leave releases what this process holds, when it exits.
	leave()
}

// entry is a volume that is mapped, or is being mapped.
type entry struct {
	Request
	mapping mapping // nil until it is mapped
	busy    bool    // a call is changing it
}

// Server maps volumes.
type Server struct {
	Config
	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	http   *http.Server

	overlays      *overlays
	overlayServer *nbd.Server // for the NBD devices that have an overlay

	mu       sync.Mutex
	entries  map[string]*entry // by UUID
	lastUsed time.Time
	retired  bool
}

func socketPath(directory string) string       { return filepath.Join(directory, "control.sock") }
func overlaySocket(directory string) string    { return filepath.Join(directory, "overlay.sock") }
func recordPath(directory, uuid string) string { return filepath.Join(directory, uuid+".json") }

func recordPaths(directory string) []string {
	paths, _ := filepath.Glob(recordPath(directory, "*"))
	return paths
}

// Start takes over the devices of an earlier server, and then accepts calls. The caller ensures
// that no other server uses the directory.
func Start(config Config) (*Server, error) {
	s := &Server{Config: config, entries: map[string]*entry{}, lastUsed: time.Now()}
	if err := s.serveOverlays(); err != nil {
		return nil, err
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	for _, path := range recordPaths(s.Directory) {
		if err := s.resume(path); err != nil { // Map tries again
			s.Logger.Error("cannot take over a device", "record", path, "error", err)
		}
	}
	l, err := Listen(socketPath(s.Directory))
	if err != nil {
		s.cancel()
		return nil, errors.Join(err, s.closeOverlays())
	}
	s.http = &http.Server{Handler: s.handler(), ReadHeaderTimeout: time.Minute}
	go s.http.Serve(l)
	return s, nil
}

func (s *Server) serveOverlays() error {
	s.overlays = &overlays{volumes: s.Catalog, directory: cmp.Or(s.Overlays, s.Directory), byName: map[string]*overlay{}}
	if err := s.overlays.removeOrphans(s.Directory); err != nil {
		s.Logger.Warn("cannot delete an unused overlay", "error", err)
	}
	l, err := Listen(overlaySocket(s.Directory))
	if err != nil {
		return err
	}
	s.overlayServer = nbd.New(nbd.Config{Catalog: s.overlays, Logger: s.Logger})
	go s.overlayServer.Serve(l)
	return nil
}

func (s *Server) closeOverlays() error {
	defer s.overlays.close()
	return s.overlayServer.Shutdown(context.Background())
}

// resume takes over the device of a record, if there is one.
func (s *Server) resume(path string) error {
	text, err := smallfile.Read(path, smallfile.DefaultLimit)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	var r record
	if err := json.Unmarshal(text, &r); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	var m mapping = &loopDevice{server: s, record: r}
	if r.Kind == NBD {
		if m, err = s.resumeNBD(r.Request); err != nil {
			return err
		}
	}
	s.entries[r.UUID] = &entry{Request: r.Request, mapping: m}
	return nil
}

func (s *Server) save(r record) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return smallfile.Replace(recordPath(s.Directory, r.UUID), text, 0o600)
}

// Close stops the server. NBD devices wait for the next one, and loop devices fail.
func (s *Server) Close() error {
	err := s.http.Close()
	s.cancel()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.entries {
		if e.mapping != nil {
			e.mapping.leave()
		}
	}
	return errors.Join(err, s.closeOverlays())
}

// Retire reports whether the server has had no devices for some time. If so, it maps no more.
func (s *Server) Retire(idle time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.retired = s.retired || len(s.entries) == 0 && time.Since(s.lastUsed) >= idle
	return s.retired
}

// change runs f with exclusive access to a volume's mapping, which is nil if there is none. f
// returns the new mapping.
func (s *Server) change(r Request, f func(entry) (mapping, error)) error {
	e, err := s.acquire(r)
	if err != nil {
		return err
	}
	m, err := f(*e)
	s.mu.Lock()
	defer s.mu.Unlock()
	if e.mapping, e.busy, s.lastUsed = m, false, time.Now(); m == nil {
		delete(s.entries, r.UUID)
		err = errors.Join(err, removeIfExists(recordPath(s.Directory, r.UUID)), s.overlays.remove(e.Request))
	}
	return err
}

func (s *Server) acquire(r Request) (*entry, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.load(r.UUID); err != nil {
		return nil, err
	}
	switch e := s.entries[r.UUID]; {
	case s.retired:
		return nil, admin.Errorf(admin.Unavailable, "the data path is stopping")
	case e == nil:
		s.entries[r.UUID] = &entry{Request: r}
	case e.busy:
		return nil, admin.Errorf(admin.Unavailable, "an earlier call is still changing the device of %s", e.Name)
	}
	s.entries[r.UUID].busy = true
	return s.entries[r.UUID], nil
}

// load repeats a takeover that has failed, so that a device is never mistaken for absent.
func (s *Server) load(id string) error {
	if uuid.Validate(id) != nil {
		return admin.Errorf(admin.Invalid, "invalid UUID %q", id)
	}
	if s.entries[id] != nil {
		return nil
	}
	return s.resume(recordPath(s.Directory, id))
}

func (s *Server) mapVolume(ctx context.Context, r Request) error {
	return s.change(r, func(e entry) (mapping, error) {
		switch {
		case r.Overlay && !r.ReadOnly:
			return e.mapping, admin.Errorf(admin.Invalid, "%s is attached for writing, and an overlay would discard its writes", r.Name)
		case e.Request != r:
			return e.mapping, admin.Errorf(admin.Refused, "%s still has the device of an earlier attachment", r.Name)
		case e.mapping != nil:
			return e.mapping, nil
		}
		if err := s.check(); err != nil {
			return nil, err
		}
		if r.Overlay {
			if err := s.overlays.create(r); err != nil {
				return nil, err
			}
		}
		if s.Kind == Loop {
			return s.mapLoop(ctx, r)
		}
		return s.mapNBD(ctx, r)
	})
}

func (s *Server) unmap(ctx context.Context, id string) error {
	return s.change(Request{UUID: id}, func(e entry) (mapping, error) {
		if e.mapping == nil {
			return nil, nil
		}
		if err := e.mapping.unmap(ctx); err != nil {
			return e.mapping, err
		}
		s.Logger.Info("unmapped", "volume", e.Name)
		return nil, nil
	})
}

// flush makes a device's writes durable before it is removed. If they fail, as on a fenced device,
// keeping the device would not save them.
func (s *Server) flush(ctx context.Context, r Request, path string) error {
	switch err := s.Flush(ctx, path, r.ReadOnly); {
	case errors.Is(err, attach.ErrInUse):
		return admin.Errorf(admin.Refused, "cannot unmap %s: %w", r.Name, err)
	case err != nil && ctx.Err() == nil:
		s.Logger.Warn("cannot flush a device; its unwritten data is lost", "volume", r.Name, "error", err)
	}
	return ctx.Err()
}

func (s *Server) find(id string) (Device, mapping, error) {
	s.mu.Lock()
	err := s.load(id)
	var e entry
	if found := s.entries[id]; found != nil {
		e = *found
	}
	s.mu.Unlock()
	switch {
	case err != nil:
		return Device{}, nil, err
	case e.busy && e.mapping == nil:
		return Device{}, nil, admin.Errorf(admin.Unavailable, "an earlier call is still mapping %s", e.Name)
	case e.mapping == nil:
		return Device{}, nil, errNotMapped(id)
	}
	path, failure := e.mapping.state()
	return Device{e.Request, path, failure}, e.mapping, nil
}

func errNotMapped(id string) error {
	return admin.Errorf(admin.NotFound, "volume %s is not staged on this node", id)
}

// grow waits until a device has reached a size.
func (s *Server) grow(ctx context.Context, id string, size int64) error {
	ctx, cancel := context.WithTimeout(ctx, growTimeout)
	defer cancel()
	for {
		d, m, err := s.find(id)
		if err != nil {
			return err
		}
		if d.Failure != "" {
			return admin.Errorf(admin.Refused, "the device of %s has failed: %s", d.Name, d.Failure)
		}
		if have, err := Size(d.Path); err != nil || have >= size {
			return err
		}
		if err := m.refreshSize(); err != nil {
			return err
		}
		if retry.Sleep(ctx, pollInterval) != nil {
			return admin.Errorf(admin.Unavailable, "%s has not yet grown to the size of %s", d.Path, d.Name)
		}
	}
}

// reserveLender is a catalog such as target.Volumes.
type reserveLender interface {
	LendReserve(name string, bytes int64)
}

// lendReserve does nothing if the catalog has no reserve to lend.
func (s *Server) lendReserve(id string, bytes int64) error {
	d, _, err := s.find(id)
	if lender, ok := s.Catalog.(reserveLender); ok && err == nil {
		lender.LendReserve(d.Name, bytes)
	}
	return err
}

// check returns the reason why this host cannot create devices.
func (s *Server) check() error {
	if s.Kind == Loop {
		return checkLoop()
	}
	_, err := s.kernel()
	return err
}

// verify returns attach.ErrFenced unless the attachment of a request still exists.
func (s *Server) verify(ctx context.Context, r Request) error {
	v, err := s.Admin.Volume(ctx, r.Name)
	var now Request
	if err == nil {
		now, _, err = Entitlement(ctx, s.Admin, v)
	}
	if err != nil && admin.CodeOf(err) != admin.NotFound {
		return err
	}
	if !now.SameAttachment(r) {
		return admin.Errorf(admin.Refused, "%w: %s was detached from this host", attach.ErrFenced, r.Name)
	}
	return nil
}
