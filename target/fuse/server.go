package fuse

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os/exec"
	"strings"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/prometheus/client_golang/prometheus"

	"pstorage/blockstore/files"
)

// Options of a mount.
type Options struct {
	Source string  // what the list of mounts shows as the device
	Flags  uintptr // of mount(2): MS_RDONLY, ...
	Logger *slog.Logger
	// Snapshots are shown read-only in each folder, under .snapshots; nil: there are none.
	Snapshots Snapshots
	Registry  prometheus.Registerer // nil: no metrics
	// Texts are the files below .pstorage.info, sorted by name; nil: there is no such folder.
	Texts []Text
}

// Server serves one mount.
type Server struct {
	dir    string
	server *fuse.Server
	done   chan struct{}
}

// Mount shows a namespace on a folder, and serves it until it is unmounted. This process must not
// use anything below the folder, as it would wait for itself.
func Mount(dir string, names files.Namespace, o Options) (*Server, error) {
	var l *latencies
	if o.Registry != nil {
		var err error
		if l, err = newLatencies(o.Registry); err != nil {
			return nil, err
		}
	}
	system := newSystem(extend(names, o), o.Logger)
	if err := system.learn(); err != nil {
		return nil, fmt.Errorf("root directory: %w", err)
	}
	server, err := connect(system, dir, o)
	if err != nil {
		return nil, err
	}
	if l != nil {
		server.RecordLatencies(l)
	}
	s := &Server{dir: dir, server: server, done: make(chan struct{})}
	go func() {
		defer close(s.done)
		server.Serve()
	}()
	return s, nil
}

// Done is closed when the file system is unmounted, and all requests are answered.
func (s *Server) Done() <-chan struct{} { return s.done }

// Unmount takes the mount away. It fails if somebody uses it.
//
// Another process does that. Unmounting can wait for the server: a server that is killed while it
// waits for itself would never end.
func (s *Server) Unmount(ctx context.Context) error {
	out, err := exec.CommandContext(ctx, "umount", "--", s.dir).CombinedOutput()
	if err != nil {
		return errors.Join(fmt.Errorf("%s", strings.TrimSpace(string(out))), err)
	}
	<-s.done
	return nil
}
