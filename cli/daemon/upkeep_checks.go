package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"pstorage/admin/report"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cs/hotplug"
	"pstorage/internal/catalog"
	"pstorage/internal/expiry"
	"pstorage/internal/lockfile"
	"pstorage/internal/openfiles"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
	"pstorage/target"
)

const (
	portAdvice = "free the port (ss -ltnp shows its user)"
	// plentyOfInodes are enough for a server, however many more its file system had.
	plentyOfInodes = 100_000
)

// watchHost checks what all servers of a host have in common.
func (h Runtime) watchHost(ctx context.Context, env *cmdutil.Env, cluster string) {
	h.upkeep.observe(ctx, "smart", "install smartmontools and let the daemons run it as root, or set PSTORAGE_SMARTCTL=off in daemons.env",
		h.disks.Failure)
	if os.Geteuid() == 0 { // others cannot test the lock
		h.upkeep.observe(ctx, "hotplugd", "check its log and start it (systemctl status pstorage-hotplugd), or set ENABLE_HOTPLUG=no",
			func() error { return hotplugFailure(env, cluster) })
	}
}

func hotplugFailure(env *cmdutil.Env, cluster string) error {
	c, err := hotplug.LoadConfig(host.HotplugFile(env, ""))
	if err == nil && (!c.Enabled || c.Cluster != "" && c.Cluster != cluster) {
		return nil
	}
	if _, held := lockfile.Held(host.HotplugLock(env)); held {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.New("hot plugging is enabled, but its daemon is stopped")
}

// watchAddresses reports the listeners whose IP address the host has lost. They work again when it
// returns.
func (h Runtime) watchAddresses(ctx context.Context, service string, addresses ...string) {
	h.upkeep.observe(ctx, service, "restore the address, or restart the daemon with another one", func() error { return missingAddress(addresses) })
}

func missingAddress(addresses []string) error {
	if i := slices.IndexFunc(addresses, host.NotLocal); i >= 0 {
		return fmt.Errorf("it listens at %s, but the host no longer has that address", addresses[i])
	}
	return nil
}

// WatchFrontEnd reports what keeps a front end from accepting connections.
func (h Runtime) WatchFrontEnd(ctx context.Context, catalog *target.Volumes) {
	h.upkeep.observe(ctx, "forwarding", portAdvice+", or choose another port with --forward-port", catalog.SharingFailure)
	h.upkeep.watch(ctx, upkeepInterval, func() *metapb.HostProblem { return openFilesProblem(openfiles.Usage()) })
}

func openFilesProblem(used, limit int) *metapb.HostProblem {
	if !expiry.Near(uint64(used), uint64(limit)) {
		return nil
	}
	return &metapb.HostProblem{Code: catalog.LimitNear.String(), Subject: "open-files", Advice: openfiles.Advice,
		What: fmt.Sprintf("a front end is close to %d open files, from which it refuses connections", limit)}
}

// watchInodes reports a server's directory before its file system has no inodes left.
func (h Runtime) watchInodes(ctx context.Context, dir string) {
	h.upkeep.watch(ctx, upkeepInterval, func() *metapb.HostProblem {
		var fs unix.Statfs_t
		if unix.Statfs(dir, &fs) != nil { // the server reports a disk that fails
			return nil
		}
		return inodesProblem(dir, fs.Ffree, fs.Files)
	})
}

func inodesProblem(dir string, free, total uint64) *metapb.HostProblem {
	if free >= plentyOfInodes || !expiry.Near(total-min(free, total), total) {
		return nil
	}
	return &metapb.HostProblem{Code: catalog.LimitNear.String(), Subject: daemons.Literal(dir), What: "the file system has less than 10% of its inodes left",
		Advice: "delete other files from it (df -i, du --inodes), or move the server to another disk"}
}

// siblings names the commands of the daemons that share a port on one host. The one that has the
// port provides the service for all.
type siblings struct {
	commands []string
	foreign  bool // the last check found the port with another program
}

// filter returns the first error that is not about a port of a sibling. It takes two checks to find
// another program, because a sibling may have ended just now.
func (s *siblings) filter(results ...error) error {
	confirmed := s.foreign
	s.foreign = false
	for _, err := range results {
		failed, ok := errors.AsType[*net.OpError](err)
		if ok && errors.Is(err, syscall.EADDRINUSE) {
			if at, ok := failed.Addr.(*net.TCPAddr); ok && listensAt(at, s.commands) {
				continue
			}
			if s.foreign = true; !confirmed {
				continue
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// listensAt reports whether a process with one of the commands listens at an address. What cannot
// be read counts as no.
func listensAt(at *net.TCPAddr, commands []string) bool {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return false
	}
	v4, _ := netlink.SocketDiagTCP(unix.AF_INET)
	v6, _ := netlink.SocketDiagTCP(unix.AF_INET6)
	var sockets []string
	for _, s := range slices.Concat(v4, v6) {
		if s.State == netlink.TCP_LISTEN && int(s.ID.SourcePort) == at.Port && (s.ID.Source.IsUnspecified() || s.ID.Source.Equal(at.IP)) {
			sockets = append(sockets, fmt.Sprintf("socket:[%d]", s.INode))
		}
	}
	all, _ := proc.AllProcs()
	return slices.ContainsFunc(all, func(p procfs.Proc) bool {
		if words, _ := p.CmdLine(); p.PID == os.Getpid() || !shareAny(words, commands) {
			return false
		}
		files, _ := p.FileDescriptorTargets()
		return shareAny(files, sockets)
	})
}

func shareAny(a, b []string) bool {
	return slices.ContainsFunc(a, func(s string) bool { return slices.Contains(b, s) })
}

// announceTimeout is how long a daemon that cannot start waits for the leader.
const announceTimeout = 2 * time.Second

// announceFailure tells the leader why a daemon cannot start, if a service manager would otherwise
// retry unnoticed.
func announceFailure(ctx context.Context, env *cmdutil.Env, kind, name string, failure error) {
	log, err := env.Logger()
	if err != nil || env.Getenv("NOTIFY_SOCKET") == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	conn, err := env.Admin().Conn()
	if err != nil {
		return
	}
	self, probed := report.NewProcess(kind, name, cmdutil.Version, &report.Recent{}, newRegistry()), make(chan struct{}, 1)
	self.Daemon.StartError = daemons.Literal(strings.ReplaceAll(failure.Error(), "\n", "; "))
	self.AddFindings(func(*metapb.Vitals) { retry.Wake(probed) })
	self.Attend(conn.Client, log)
	select {
	case <-probed:
	case <-ctx.Done():
	}
	self.Leave(false)
}
