package migration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"pstorage/admin/views"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/hosts"
	"pstorage/itest/harness/nbd"
)

const (
	guestVolume = "vm1"
	localNBD    = "nbd://127.0.0.1:10809/"
)

// site is a cluster that requires authentication, and two hypervisor hosts that have joined it.
type site struct {
	*cluster.Cluster
	hosts [2]*computeHost
}

// computeHost has a network namespace, a name, an identity and a targetd of its own.
type computeHost struct {
	*hosts.Host
	name, root string
	site       *site
	targetd    *cluster.Process
}

func (j *runner) newSite(ctx context.Context) (_ *site, err error) {
	s := &site{}
	// Each chunk server has a host. The other daemons of the cluster run on the first one.
	layout := append(cluster.SeparateHosts("cs1", "cs2", "cs3"), cluster.Host{Name: "b1"}, cluster.Host{Name: "b2"})
	if s.Cluster, err = cluster.New(ctx, j.Binary, j.Dir, cluster.Options{Closed: true, Hosts: layout}); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.close())
		}
	}()
	for i := range s.hosts {
		name := fmt.Sprint("b", i+1)
		s.hosts[i] = &computeHost{Host: s.Host(name), name: name, root: filepath.Join(j.Dir, name), site: s}
		if err = s.hosts[i].join(ctx, s.Place("mds1").IP); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func (s *site) close() (err error) {
	for _, h := range s.hosts {
		if h != nil && h.targetd != nil && !h.targetd.Ended() {
			_ = h.targetd.Signal(syscall.SIGCONT) // a failed trial may have left it frozen
			_, stopErr := h.targetd.Stop()
			err = errors.Join(err, stopErr)
		}
	}
	return errors.Join(err, s.Close())
}

// awaitUses waits until the attachments show what each host does with the guest's volume.
func (s *site) awaitUses(ctx context.Context, want map[*computeHost]string) error {
	var out string
	err := poll(ctx, func() (_ bool, err error) {
		var list []views.Attachment
		if out, err = s.Run(ctx, "attachments", guestVolume, "--json"); err == nil {
			err = json.Unmarshal([]byte(out), &list)
		}
		for h, use := range want {
			if !slices.ContainsFunc(list, func(a views.Attachment) bool { return a.Host == h.name && a.Use == use }) {
				return false, err
			}
		}
		return true, err
	})
	if err != nil {
		return fmt.Errorf("waiting for the attachments to change: %w: %s", err, out)
	}
	return nil
}

// join joins the cluster and starts targetd.
func (h *computeHost) join(ctx context.Context, server string) error {
	token, err := h.site.Run(ctx, "make-token", "--roles", "client,admin")
	file := filepath.Join(h.root, "token")
	if err = errors.Join(err, os.MkdirAll(h.root, 0o755), os.WriteFile(file, []byte(token), 0o600)); err != nil {
		return err
	}
	if err := h.pstorage(ctx, "-b", server, "auth-node", "--token-file", file); err != nil {
		return err
	}
	return h.serve(ctx)
}

// serve starts targetd with the NBD address that the packages configure.
func (h *computeHost) serve(ctx context.Context) (err error) {
	line := append(h.enter(), h.site.Binary, "-c", cluster.Name, "targetd", "--nbd", "127.0.0.1:10809")
	h.targetd, err = cluster.Start(ctx, "targetd on "+h.name, h.root+".log", nil, line...)
	return err
}

// enter returns the beginning of a command line that runs on the host.
func (h *computeHost) enter() []string {
	return h.site.Place(h.name).With("PSTORAGE_ROOT="+h.root, "LC_ALL=C").Enter
}

// command returns a command that runs on the host. It is killed with the context or this process.
func (h *computeHost) command(ctx context.Context, line ...string) *exec.Cmd {
	line = append(h.enter(), line...)
	command := exec.CommandContext(ctx, line[0], line[1:]...)
	command.Dir, command.SysProcAttr = h.site.Dir, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return command
}

func (h *computeHost) run(ctx context.Context, line ...string) error {
	if out, err := h.command(ctx, line...).CombinedOutput(); err != nil {
		return fmt.Errorf("on %s: %s: %w: %s", h.name, strings.Join(line, " "), err, out)
	}
	return nil
}

func (h *computeHost) pstorage(ctx context.Context, args ...string) error {
	return h.run(ctx, append([]string{h.site.Binary, "-c", cluster.Name}, args...)...)
}

// connect opens a volume through the host's targetd.
func (h *computeHost) connect(volume string) (c *nbd.Client, err error) {
	err = h.Do(func() (err error) {
		c, err = nbd.Connect(localNBD + volume)
		return err
	})
	return c, err
}
