// Package inprocess runs a small cluster in the process of a test: one metadata server and some
// chunk servers. Clients reach them over TCP on the loopback, as they reach any cluster.
package inprocess

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync/atomic"

	"pstorage/cs"
	"pstorage/itest/harness/ports"
	"pstorage/meta"
)

// Cluster is a metadata server and some chunk servers.
type Cluster struct {
	dir     string
	log     *slog.Logger
	options []func(*meta.Config)
	meta    *meta.Server
	servers []*cs.Server // nil: stopped
	full    atomic.Bool
	free    atomic.Uint64
}

// Start starts a cluster in an empty folder. Each chunk server counts as a host of its own. If log
// is nil, nothing is logged. The options modify the metadata server's configuration.
func Start(ctx context.Context, dir string, servers int, log *slog.Logger, options ...func(*meta.Config)) (*Cluster, error) {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	c := &Cluster{dir: dir, log: log, options: options, servers: make([]*cs.Server, servers)}
	if err := c.start(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *Cluster) start(ctx context.Context) (err error) {
	port, err := ports.Free()
	if err != nil {
		return err
	}
	if err := meta.Create(c.metaDir(), meta.CreateOptions{Cluster: "test", Address: ports.Local(port)}); err != nil {
		return err
	}
	if err := c.startMeta(ctx); err != nil {
		return err
	}
	for i := range c.servers {
		if _, err := cs.Create(ctx, cs.CreateOptions{Dir: c.ServerDir(i), MDS: c.MDS(), Host: fmt.Sprint("host", i)}); err != nil {
			return err
		}
		if err := c.StartServer(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

func (c *Cluster) metaDir() string { return filepath.Join(c.dir, "mds") }

func (c *Cluster) startMeta(ctx context.Context) (err error) {
	config := meta.Config{Dir: c.metaDir(), Logger: c.log}
	for _, option := range c.options {
		option(&config)
	}
	c.meta, err = meta.Start(context.WithoutCancel(ctx), config)
	return err
}

// RestartMeta ends the metadata server, and starts it again at the same address.
func (c *Cluster) RestartMeta(ctx context.Context) error {
	return errors.Join(c.meta.Close(), c.startMeta(ctx))
}

// MDS returns the address of the metadata server.
func (c *Cluster) MDS() []string { return []string{c.meta.ClientAddr()} }

// ServerDir returns the folder of chunk server i, counted from 0.
func (c *Cluster) ServerDir(i int) string { return filepath.Join(c.dir, fmt.Sprint("cs", i)) }

// StartServer starts chunk server i, which must be stopped.
func (c *Cluster) StartServer(ctx context.Context, i int) (err error) {
	config := cs.Config{Dir: c.ServerDir(i), MDS: c.MDS(), Logger: c.log}
	c.ignoreHostSpace(&config)
	c.servers[i], err = cs.Start(context.WithoutCancel(ctx), config)
	return err
}

// StopServer stops chunk server i, if it runs.
func (c *Cluster) StopServer(i int) error {
	s := c.servers[i]
	if c.servers[i] = nil; s == nil {
		return nil
	}
	return s.Close()
}

// ServerOf returns the index of the running chunk server with this id, or -1.
func (c *Cluster) ServerOf(id uint32) int {
	for i, s := range c.servers {
		if s != nil && s.ID() == id {
			return i
		}
	}
	return -1
}

// Close stops all servers.
func (c *Cluster) Close() (err error) {
	for i := range c.servers {
		err = errors.Join(err, c.StopServer(i))
	}
	if c.meta != nil {
		err = errors.Join(err, c.meta.Close())
	}
	return err
}
