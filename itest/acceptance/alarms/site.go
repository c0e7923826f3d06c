package alarms

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"pstorage/admin/views"
	"pstorage/itest/harness/cluster"
)

// hostNames lists the storage hosts.
var hostNames = []string{"h1", "h2", "h3", "h4"}

// Site is a cluster, with an administrator who has top open.
type Site struct {
	*cluster.Cluster
	dir  string
	disk smartDisk
	undo []func() error
}

// NewSite starts a cluster in a folder. It needs root and tmux.
func NewSite(ctx context.Context, binary, dir string) (_ *Site, err error) {
	s := &Site{dir: dir}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	if err := errors.Join(s.mountSmallDisk(), s.setUpSmartctl()); err != nil {
		return nil, err
	}
	dirs := []string{filepath.Join(dir, "cs1"), filepath.Join(dir, "cs2"), filepath.Join(dir, "cs3"), filepath.Join(s.smallDisk(), "cs4")}
	o := cluster.Options{MDS: 3, Servers: 4, CSDirs: dirs, Replicas: "3:2", Closed: true, Env: []string{"PSTORAGE_SMARTCTL=off"}}
	o.Hosts = cluster.StorageHosts(hostNames...)
	o.Hosts = append(o.Hosts, cluster.Host{Name: "front", Runs: []string{"targetd"}}, cluster.Host{Name: "late"}, cluster.Host{Name: cluster.Admin})
	o.DaemonEnv = map[string][]string{"cs1": {"PSTORAGE_SMARTCTL=" + s.disk.Path}, "late": {"PSTORAGE_ROOT=" + s.lateRoot()}}
	if s.Cluster, err = cluster.New(ctx, binary, dir, o); err != nil {
		return nil, err
	}
	s.undo = append(s.undo, s.Cluster.Close)
	if err := s.commands(ctx, "create all -s 16M --chunk-size 4M --replicas 4:2", "mkdir team", "create team/v -s 1G"); err != nil {
		return nil, err
	}
	return s, s.openTop(ctx)
}

// Close stops everything.
func (s *Site) Close() (err error) {
	for _, undo := range slices.Backward(s.undo) {
		err = errors.Join(err, undo())
	}
	return err
}

func (s *Site) smallDisk() string { return filepath.Join(s.dir, "small") }

func (s *Site) mountSmallDisk() error {
	if err := os.Mkdir(s.smallDisk(), 0o700); err != nil {
		return err
	}
	if err := unix.Mount("tmpfs", s.smallDisk(), "tmpfs", 0, "size=192m"); err != nil {
		return fmt.Errorf("a small disk: %w", err)
	}
	s.undo = append(s.undo, func() error { return unix.Unmount(s.smallDisk(), 0) })
	return nil
}

func (s *Site) commands(ctx context.Context, lines ...string) error {
	for _, line := range lines {
		if _, err := s.Run(ctx, strings.Fields(line)...); err != nil {
			return err
		}
	}
	return nil
}

// tmux talks to a server of this site's own.
func (s *Site) tmux(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "tmux", append([]string{"-f", os.DevNull, "-S", filepath.Join(s.dir, "tmux")}, args...)...)
	cmd.Env = append(os.Environ(), "PSTORAGE_ROOT="+s.dir)
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("tmux %s: %w: %s", args[0], err, out)
	}
	return string(out), nil
}

// openTop starts top in a terminal of 80 columns and 24 lines.
func (s *Site) openTop(ctx context.Context) error {
	top := append(s.Host("admin").Enter(), s.Binary, "-c", cluster.Name, "top")
	if _, err := s.tmux(ctx, append([]string{"new-session", "-d", "-x", "80", "-y", "24"}, top...)...); err != nil {
		return err
	}
	s.undo = append(s.undo, func() error { _, err := s.tmux(context.Background(), "send-keys", "q"); return err })
	return nil
}

// events returns the events after a number.
func (s *Site) events(ctx context.Context, after uint64) (all []views.Event, err error) {
	out, err := s.Run(ctx, "get-event", "--json")
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal([]byte(out[max(strings.IndexByte(out, '['), 0):]), &all); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(all, func(e views.Event) bool { return e.Number <= after }), nil
}

// follower returns a host whose metadata server does not lead, and the place of its daemons.
func (s *Site) follower(ctx context.Context) (name string, i int, err error) {
	leader, err := s.LeadingMDS(ctx)
	i = (leader + 1) % len(s.MDS)
	return "h" + strconv.Itoa(i+1), i, err
}
