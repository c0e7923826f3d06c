package mounts

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/meta/discovery"
)

// Host is a machine that mounts a cluster: it has a name, configuration files and a mount namespace
// of its own.
type Host struct {
	*Namespace
	Dir    string           // of the mount, in the namespace; the same on all hosts of a cluster
	Server *cluster.Process // serves the mount

	name, root string
	binary     string
}

// NewHost adds a host to a cluster, and mounts the cluster there. args are further flags of the
// mount.
func NewHost(ctx context.Context, c *cluster.Cluster, name string, args ...string) (*Host, error) {
	namespace, err := New()
	if err != nil {
		return nil, err
	}
	h := &Host{Namespace: namespace, Dir: filepath.Join(c.Dir, "mnt"), name: name, root: filepath.Join(c.Dir, name), binary: c.Binary}
	if err = h.configure(c); err == nil {
		err = h.Mount(ctx, args...)
	}
	if err != nil {
		return nil, errors.Join(err, namespace.Close())
	}
	return h, nil
}

// configure gives the host its name, and tells it where the metadata servers are.
func (h *Host) configure(c *cluster.Cluster) error {
	known, err := os.ReadFile(discovery.Paths(c.Dir, cluster.Name).BootstrapList())
	if err != nil {
		return err
	}
	own := discovery.Paths(h.root, cluster.Name)
	return errors.Join(os.MkdirAll(h.Dir, 0o755), os.MkdirAll(own.Etc, 0o755),
		os.WriteFile(own.BootstrapList(), known, 0o644), os.WriteFile(own.HostID(), []byte(h.name+"\n"), 0o644))
}

// Mount starts the process that serves the mount: again, after the last one has ended.
func (h *Host) Mount(ctx context.Context, args ...string) (err error) {
	line := append(h.Enter(), h.binary, "-c", cluster.Name, "mount", h.Dir, "--foreground")
	h.Server, err = cluster.Start(ctx, h.name, h.root+".log", []string{"PSTORAGE_ROOT=" + h.root}, append(line, args...)...)
	return err
}

// File returns the path by which this process reaches a file of the mount.
func (h *Host) File(name string) string { return h.Path(filepath.Join(h.Dir, name)) }

// Command returns a command that runs on the host, in a folder of the mount. It is killed when the
// context ends, and when this process does.
func (h *Host) Command(ctx context.Context, folder string, line ...string) *exec.Cmd {
	line = append(append(h.Enter(), "env", "--chdir", filepath.Join(h.Dir, folder), "LC_ALL=C"), line...)
	command := exec.CommandContext(ctx, line[0], line[1:]...)
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	command.WaitDelay = 5 * time.Second
	return command
}

// Close unmounts, and ends the namespace. It fails if the mount was still in use.
func (h *Host) Close() (err error) {
	if !h.Server.Ended() {
		_, err = h.Server.Stop()
	}
	return errors.Join(err, h.Namespace.Close())
}
