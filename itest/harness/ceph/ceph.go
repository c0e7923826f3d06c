// Package ceph runs a small Ceph cluster on the loopback interface, without authentication.
package ceph

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/google/uuid"

	"pstorage/itest/harness/ports"
	"pstorage/itest/harness/workload"
)

const (
	// PlacementGroups is the number of placement groups of the pool "rbd".
	PlacementGroups = 32
	osdBytes        = 16 << 30
)

// Options describe a cluster.
type Options struct {
	OSDs     int  // up to three have a replica of each object
	InMemory bool // the OSDs use MemStore instead of BlueStore
	Manager  bool // needed only for statistics

	Settings []string // further lines of ceph.conf
}

// Cluster is a running cluster with one monitor.
type Cluster struct {
	Options
	dir     string
	servers []*exec.Cmd
}

const cephConfig = `[global]
fsid = %s
mon host = [v2:127.0.0.1:%d/0]
public addr = 127.0.0.1
cluster addr = 127.0.0.1
ms bind msgr1 = false
auth cluster required = none
auth service required = none
auth client required = none
osd pool default size = %d
osd pool default min size = %d
osd objectstore = %s
osd crush chooseleaf type = 0
bluestore block size = %d
run dir = %[7]s
admin socket = %[7]s/$name.asok
log file = %[7]s/$name.log
mon data = %[7]s/$name
mgr data = %[7]s/$name
osd data = %[7]s/$name
`

// Start starts a cluster in a new directory, and waits until the pool "rbd" can be written to.
func Start(ctx context.Context, dir string, o Options) (*Cluster, error) {
	if err := workload.Need("ceph", "ceph-mon", "ceph-osd", "monmaptool", "rbd"); err != nil {
		return nil, err
	}
	port, err := ports.Free()
	if err != nil {
		return nil, err
	}
	s := &Cluster{Options: o, dir: dir}
	if err := s.start(ctx, port); err != nil {
		return nil, errors.Join(err, s.Stop())
	}
	return s, nil
}

func (s *Cluster) start(ctx context.Context, port int) error {
	id, monmap := uuid.NewString(), filepath.Join(s.dir, "monmap")
	if err := errors.Join(os.MkdirAll(filepath.Join(s.dir, "mon.a"), 0o755), os.Mkdir(filepath.Join(s.dir, "mgr.x"), 0o755)); err != nil {
		return err
	}
	store := "bluestore"
	if s.InMemory {
		store = "memstore"
	}
	text := fmt.Appendf(nil, cephConfig, id, port, min(s.OSDs, 3), min(s.OSDs, 2), store, int64(osdBytes), s.dir)
	text = fmt.Appendln(text, strings.Join(s.Settings, "\n"))
	if err := os.WriteFile(s.Config(), text, 0o644); err != nil {
		return err
	}
	if err := errors.Join(
		s.Run(ctx, "monmaptool", "--create", "--addv", "a", fmt.Sprintf("[v2:127.0.0.1:%d]", port), "--fsid", id, monmap),
		s.Run(ctx, "ceph-mon", "-i", "a", "--mkfs", "--monmap", monmap),
		s.serve("ceph-mon", "-f", "-i", "a"),
	); err != nil {
		return err
	}
	if s.Manager {
		if err := s.serve("ceph-mgr", "-f", "-i", "x"); err != nil {
			return err
		}
	}
	for i := range s.OSDs {
		name, id := strconv.Itoa(i), uuid.NewString()
		if err := errors.Join(
			os.Mkdir(filepath.Join(s.dir, "osd."+name), 0o755),
			s.Run(ctx, "ceph", "osd", "new", id),
			s.Run(ctx, "ceph-osd", "-i", name, "--mkfs", "--osd-uuid", id),
			s.serve("ceph-osd", "-f", "-i", name),
		); err != nil {
			return err
		}
	}
	return errors.Join(s.Run(ctx, "ceph", "osd", "pool", "create", "rbd", strconv.Itoa(PlacementGroups)),
		s.Run(ctx, "rbd", "pool", "init", "rbd"))
}

// Config returns the path of ceph.conf.
func (s *Cluster) Config() string { return filepath.Join(s.dir, "ceph.conf") }

func (s *Cluster) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	command := exec.CommandContext(ctx, name, args...)
	command.Env = append(os.Environ(), "CEPH_CONF="+s.Config())
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return command
}

// Run runs a command of Ceph.
func (s *Cluster) Run(ctx context.Context, name string, args ...string) error {
	_, err := s.Output(ctx, name, args...)
	return err
}

// Output is Run, and returns the output.
func (s *Cluster) Output(ctx context.Context, name string, args ...string) (string, error) {
	out, err := s.command(ctx, name, args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, out)
	}
	return string(out), nil
}

// serve starts a server, which Stop ends.
func (s *Cluster) serve(name string, args ...string) error {
	server := s.command(context.Background(), name, args...)
	if err := server.Start(); err != nil {
		return err
	}
	s.servers = append(s.servers, server)
	return nil
}

// PIDs returns the process IDs of the servers.
func (s *Cluster) PIDs() (pids []int) {
	for _, server := range s.servers {
		pids = append(pids, server.Process.Pid)
	}
	return pids
}

// Stop stops the servers in reverse order, and removes their data.
func (s *Cluster) Stop() error {
	for _, v := range slices.Backward(s.servers) {
		_ = v.Process.Signal(syscall.SIGTERM)
		_ = v.Wait()
	}
	return os.RemoveAll(s.dir)
}
