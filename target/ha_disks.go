package target

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"pstorage/ha/agent"
	"pstorage/ha/parts"
	"pstorage/target/nbd"
)

// movingDisk implements parts.Disk. The disk has an NBD server of its own, at a unix socket that is
// named after the resource's generation. So it finds the server again when the daemon was
// restarted, and never after the resource was on another node (R16disk).
type movingDisk struct {
	of     *movable
	volume string
	socket string

	mu        sync.Mutex
	server    *nbd.Server // the last one; nil: there was none
	listener  net.Listener
	connected bool
}

func (m *movable) disk(of agent.Context, volume string) parts.Disk {
	name := sha256.Sum256([]byte(of.Resource + "\x00" + volume))
	return &movingDisk{of: m, volume: strings.TrimPrefix(volume, "/"), socket: filepath.Join(m.ha.Folder, fmt.Sprintf("%x-%d.sock", name[:8], of.Generation))}
}

// Map implements parts.Disk.
func (d *movingDisk) Map(ctx context.Context) (string, error) {
	if err := d.connect(ctx); err != nil {
		return "", err
	}
	return d.of.ha.Map(ctx, d.volume, "unix:"+d.socket)
}

// connect starts a server, unless one runs.
func (d *movingDisk) connect(ctx context.Context) error {
	if d.Connected() {
		return nil
	}
	if err := d.awaitServer(ctx); err != nil { // the disk sends again what that one has not answered
		return err
	}
	if err := os.MkdirAll(filepath.Dir(d.socket), 0o700); err != nil {
		return err
	}
	l, err := listenUnix(ctx, d.socket)
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := ctx.Err(); err != nil { // the node has lost its lease meanwhile
		return errors.Join(err, l.Close())
	}
	server := nbd.New(nbd.Config{Catalog: d.of.volumes, Logger: d.of.log})
	d.server, d.listener, d.connected = server, l, true
	go func() { _ = server.Serve(l) }() // it ends by Suspend only
	return nil
}

// awaitServer waits until a server that was shut down has no request under way.
func (d *movingDisk) awaitServer(ctx context.Context) error {
	d.mu.Lock()
	server := d.server
	d.mu.Unlock()
	if server == nil {
		return nil
	}
	return server.Shutdown(ctx)
}

// Connected implements parts.Disk.
func (d *movingDisk) Connected() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.connected
}

// Suspend implements parts.Disk.
func (d *movingDisk) Suspend() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.connected {
		return
	}
	d.connected = false
	_ = d.listener.Close() // the server may not have taken it yet
	now, cancel := context.WithCancel(context.Background())
	cancel()
	_ = d.server.Shutdown(now) // requests may still wait at the volume, whose lease has ended too
}

// Unmap implements parts.Disk.
func (d *movingDisk) Unmap(ctx context.Context, force bool) error {
	if err := d.of.ha.Unmap(ctx, d.volume, "unix:"+d.socket, force); err != nil {
		return err
	}
	d.Suspend()
	_ = os.Remove(d.socket) // a killed process has left it
	if force && !d.drains(ctx) {
		if err := d.of.volumes.release(ctx, d.volume, true); err != nil { // so that the requests fail
			return err
		}
	}
	if err := d.awaitServer(ctx); err != nil {
		return err
	}
	if force { // the disk of a later generation may have the volume
		return d.of.volumes.release(ctx, d.volume, false)
	}
	return d.of.volumes.handOver(ctx, d.volume)
}

// lastRequestsTimeout is how long requests of a disk that is removed by force may take.
const lastRequestsTimeout = time.Second

// drains reports whether the last requests of a disk that is gone end by themselves.
func (d *movingDisk) drains(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, lastRequestsTimeout)
	defer cancel()
	return d.awaitServer(ctx) == nil
}
