package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/google/uuid"

	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/ports"
	"pstorage/itest/harness/workload"
)

const (
	osdCount = 3
	osdBytes = 16 << 30
	// placementGroups is the number of placement groups of the images' pool.
	placementGroups = 32
	// cephTimeout is how long Ceph may take until all of its placement groups are clean.
	cephTimeout = time.Minute
)

// ceph is a small cluster on the loopback: one monitor, one manager, and OSDs that keep their data
// in files (BlueStore).
type ceph struct {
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
osd pool default min size = 2
osd crush chooseleaf type = 0
bluestore block size = %d
run dir = %[5]s
admin socket = %[5]s/$name.asok
log file = %[5]s/$name.log
mon data = %[5]s/$name
mgr data = %[5]s/$name
osd data = %[5]s/$name
`

// startCeph starts a cluster, and waits until the pool "rbd" can be written to.
func startCeph(ctx context.Context, c config) (*ceph, error) {
	if err := workload.Need("ceph", "ceph-mon", "ceph-mgr", "ceph-osd", "monmaptool", "rbd", "qemu-nbd"); err != nil {
		return nil, err
	}
	port, err := ports.Free()
	if err != nil {
		return nil, err
	}
	s := &ceph{dir: filepath.Join(c.dir, "ceph")}
	if err := s.start(ctx, port); err != nil {
		return nil, errors.Join(err, s.stop())
	}
	return s, nil
}

func (s *ceph) start(ctx context.Context, port int) error {
	id, monmap := uuid.NewString(), filepath.Join(s.dir, "monmap")
	if err := errors.Join(os.MkdirAll(filepath.Join(s.dir, "mon.a"), 0o755), os.Mkdir(filepath.Join(s.dir, "mgr.x"), 0o755)); err != nil {
		return err
	}
	if err := os.WriteFile(s.config(), fmt.Appendf(nil, cephConfig, id, port, osdCount, int64(osdBytes), s.dir), 0o644); err != nil {
		return err
	}
	if err := errors.Join(
		s.run(ctx, "monmaptool", "--create", "--addv", "a", fmt.Sprintf("[v2:127.0.0.1:%d]", port), "--fsid", id, monmap),
		s.run(ctx, "ceph-mon", "-i", "a", "--mkfs", "--monmap", monmap),
		s.serve("ceph-mon", "-f", "-i", "a"),
		s.serve("ceph-mgr", "-f", "-i", "x"),
	); err != nil {
		return err
	}
	for i := range osdCount {
		name, id := strconv.Itoa(i), uuid.NewString()
		if err := errors.Join(
			os.Mkdir(filepath.Join(s.dir, "osd."+name), 0o755),
			s.run(ctx, "ceph", "osd", "new", id),
			s.run(ctx, "ceph-osd", "-i", name, "--mkfs", "--osd-uuid", id),
			s.serve("ceph-osd", "-f", "-i", name),
		); err != nil {
			return err
		}
	}
	if err := errors.Join(s.run(ctx, "ceph", "osd", "pool", "create", "rbd", strconv.Itoa(placementGroups)),
		s.run(ctx, "rbd", "pool", "init", "rbd")); err != nil {
		return err
	}
	return s.awaitClean(ctx)
}

func (s *ceph) config() string { return filepath.Join(s.dir, "ceph.conf") }

func (s *ceph) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	command := exec.CommandContext(ctx, name, args...)
	command.Env = append(os.Environ(), "CEPH_CONF="+s.config())
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return command
}

func (s *ceph) run(ctx context.Context, name string, args ...string) error {
	_, err := s.output(ctx, name, args...)
	return err
}

func (s *ceph) output(ctx context.Context, name string, args ...string) (string, error) {
	out, err := s.command(ctx, name, args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, out)
	}
	return string(out), nil
}

// serve starts a server, which stop ends.
func (s *ceph) serve(name string, args ...string) error {
	server := s.command(context.Background(), name, args...)
	if err := server.Start(); err != nil {
		return err
	}
	s.servers = append(s.servers, server)
	return nil
}

func (s *ceph) awaitClean(ctx context.Context) error {
	return eventually.Within(ctx, cephTimeout, time.Second, func(context.Context) error {
		out, err := s.output(ctx, "ceph", "pg", "dump", "pgs_brief", "-f", "json")
		if err != nil {
			return eventually.Abort(err)
		}
		all, clean := strings.Count(out, `"state"`), strings.Count(out, `"state":"active+clean"`)
		if all > placementGroups && clean == all { // the manager's own pool has one, too
			return nil
		}
		return fmt.Errorf("the placement groups are not clean: %s", out)
	})
}

// image creates an image and serves it over NBD. Only the OSDs cache its writes, and they write
// them to disk before they answer.
func (s *ceph) image(ctx context.Context, c config, name string, bytes int64) (*contender, error) {
	if err := s.run(ctx, "rbd", "create", name, "--size", fmt.Sprintf("%dB", bytes)); err != nil {
		return nil, err
	}
	return c.peer("ceph rbd", false, func(port int, _ string) []string {
		return throughQemu([]string{"-b", "127.0.0.1", "-p", strconv.Itoa(port)}, "none", "rbd:rbd/"+name+":conf="+s.config())
	}, "")
}

// stop stops the servers in reverse order, and removes their data.
func (s *ceph) stop() error {
	for i := len(s.servers) - 1; i >= 0; i-- {
		_ = s.servers[i].Process.Signal(syscall.SIGTERM)
		_ = s.servers[i].Wait()
	}
	return os.RemoveAll(s.dir)
}
