package nbd

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"pstorage/blockstore/block"
	"pstorage/internal/process"
)

var errRebound = errors.New("it was replaced or rolled back while this process was using it; restart the guest or client")

// bindings records which volume each local process uses under an export name. QEMU reconnects by
// name, possibly long after it lost the connection, and would continue on whichever data has the
// name by then. The records outlive the server, but need not survive a reboot.
//
// A record is a file named PID.START.BOOT.HASH, where HASH stands for the export name. It contains
// the volume's ID and Contents. The next release reads these files.
type bindings struct {
	dir string // empty: nothing is recorded
	log *slog.Logger

	mu   sync.Mutex
	open map[string][]*binding // by the path of the record
}

// binding is one connection's share of a record. A nil binding has no record.
type binding struct {
	all  *bindings
	path string
	conn atomic.Pointer[conn] // nil: transmission has not begun
}

// newBindings removes the records of processes that have ended.
func newBindings(dir string, log *slog.Logger) *bindings {
	old, _ := os.ReadDir(dir) // a stale record matches no process
	for _, file := range old {
		number, _, _ := strings.Cut(file.Name(), ".")
		pid, _ := strconv.Atoi(number)
		if id := process.Identity(pid); id == "" || !strings.HasPrefix(file.Name(), id+".") {
			_ = os.Remove(filepath.Join(dir, file.Name()))
		}
	}
	return &bindings{dir: dir, log: log, open: map[string][]*binding{}}
}

// bind records the volume that a client has opened, and fails if its process has lost a connection
// to other data of that name. If it has lost one to the same data, its next flush reports the
// writes that were lost meanwhile (R9loss).
func (all *bindings) bind(nc net.Conn, d block.Device, v block.VolumeInfo) (*binding, error) {
	socket, ok := nc.(syscall.Conn)
	if !ok || all.dir == "" {
		return nil, nil
	}
	pid := process.Peer(socket)
	client := process.Identity(pid)
	if client == "" {
		return nil, nil
	}
	b := &binding{all: all, path: filepath.Join(all.dir, fmt.Sprintf("%s.%x", client, sha256.Sum256([]byte(v.Name))))}
	resumes, err := all.add(b, fmt.Sprintf("%x %d\n", v.ID, v.Contents))
	if err != nil {
		all.log.Warn("nbd: refusing a client", "volume", v.Name, "pid", pid, "error", err)
		return nil, err
	}
	if resumes {
		block.Resumed(d)
	}
	return b, nil
}

// add reports whether the binding follows a lost connection, as opposed to being the first or a
// parallel one.
func (all *bindings) add(b *binding, volume string) (resumes bool, err error) {
	all.mu.Lock()
	defer all.mu.Unlock()
	recorded, err := os.ReadFile(b.path)
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return false, err
	case len(recorded) == 0:
		if err := errors.Join(os.MkdirAll(all.dir, 0o700), os.WriteFile(b.path, []byte(volume), 0o600)); err != nil {
			all.log.Warn("nbd: cannot record the client's volume, so it will reconnect by name alone", "error", err)
		}
	case string(recorded) != volume:
		return false, errRebound
	default:
		resumes = !slices.ContainsFunc(all.open[b.path], (*binding).connected)
	}
	all.open[b.path] = append(all.open[b.path], b)
	return resumes, nil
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

// end removes the record with the last connection, but only if the client has closed that itself.
func (b *binding) end(byClient bool) {
	if b == nil {
		return
	}
	all := b.all
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.open[b.path] = slices.DeleteFunc(all.open[b.path], func(other *binding) bool { return other == b }); len(all.open[b.path]) > 0 {
		return
	}
	delete(all.open, b.path)
	if byClient {
		_ = os.Remove(b.path) // it may never have been written
	}
}

// endedByClient reports whether the result of a connection means that its client has closed it.
func endedByClient(err error) bool {
	return err == nil || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}
