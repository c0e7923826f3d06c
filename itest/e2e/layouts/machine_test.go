//go:build e2e

package layouts

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"pstorage/cli/host"
	"pstorage/internal/lockfile"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/hosts"
	"pstorage/meta/discovery"
)

// machine is a host with its own name, files and processes. They all end with its first process.
type machine struct {
	*hosts.Host
	name  string
	files discovery.Layout
	args  string // of targetd
	init  *cluster.Process
}

func newMachine(ctx context.Context, h *hosts.Host, root, targetArgs string) (*machine, error) {
	m := &machine{Host: h, name: filepath.Base(root), files: discovery.Paths(root, cluster.Name), args: targetArgs}
	etc := filepath.Join(root, "etc/pstorage")
	return m, errors.Join(os.MkdirAll(etc, 0o755), os.MkdirAll(m.files.Log, 0o755),
		os.WriteFile(filepath.Join(etc, "host_id"), []byte(m.name), 0o644),
		os.WriteFile(filepath.Join(etc, "daemons.env"), []byte("CLUSTER="+cluster.Name+"\nTARGETD_ARGS="+targetArgs+"\n"), 0o644),
		m.startInit(ctx))
}

func (m *machine) startInit(ctx context.Context) (err error) {
	m.init, err = cluster.Start(ctx, m.name, filepath.Join(m.files.Log, "init.log"), nil, append(m.Enter(), "unshare", "--uts", "--pid",
		"--mount-proc", "--kill-child", "sh", "-ec", `echo "$0" >/proc/sys/kernel/hostname; echo ready; sleep infinity & wait`, m.name)...)
	return err
}

// line returns the command line that runs a command on the machine.
func (m *machine) line(command ...string) []string {
	pid := strconv.Itoa(m.init.PID())
	return append([]string{"nsenter", "-t", pid, "--net", "--uts", "--mount", "--pid=/proc/" + pid + "/ns/pid_for_children",
		"env", "PSTORAGE_ROOT=" + m.files.Root, "PSTORAGE_SMARTCTL=off"}, command...)
}

func (m *machine) exec(ctx context.Context, command ...string) (string, error) {
	line := m.line(command...)
	out, err := exec.CommandContext(ctx, line[0], line[1:]...).Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s: %s: %w\n%s%s", m.name, strings.Join(command, " "), err, out, failed.Stderr)
	}
	return string(out), err
}

// run runs a command of pstorage.
func (m *machine) run(ctx context.Context, args ...string) (string, error) {
	return m.exec(ctx, append([]string{program, "--timeout", "60s"}, args...)...)
}

func (m *machine) disk(n int) string { return filepath.Join(m.files.Root, fmt.Sprint("disk", n)) }

// daemons returns the command and directory of each daemon, in the order in which they stop.
func (m *machine) daemons() (all [][2]string, err error) {
	services, err := host.ReadServices(m.files)
	for _, s := range services {
		all = append(all, [2]string{s.Kind + "d", s.Dir})
	}
	all = append(all, [2]string{"targetd", filepath.Join(m.files.Lib, "targetd")})
	slices.Reverse(all)
	return all, err
}

// start starts a daemon, as its unit would.
func (m *machine) start(ctx context.Context, command, dir string) error {
	line := m.line("setsid", program, "-c", cluster.Name, command, "-r", dir)
	if command == "targetd" {
		line = append(line, strings.Fields(m.args)...)
	}
	_, err := cluster.Start(ctx, m.name+" "+command, filepath.Join(m.files.Log, command+".log"), nil, line...)
	return err
}

// shutDown stops the daemons in order, and turns the machine off.
func (m *machine) shutDown(ctx context.Context) error {
	all, err := m.daemons()
	for _, d := range all {
		pid, _ := lockfile.Held(filepath.Join(d[1], host.LockName))
		if pid == 0 {
			return fmt.Errorf("%s of %s is not running", d[0], m.name)
		}
		_, failure := m.exec(ctx, "sh", "-c", `kill "$0"`, strconv.Itoa(pid))
		err = errors.Join(err, failure, awaitEnd(ctx, d[1]))
	}
	return errors.Join(err, m.powerOff(ctx))
}

func awaitEnd(ctx context.Context, dir string) error {
	return eventually.Within(ctx, patience, 20*time.Millisecond, func(context.Context) error {
		if _, held := lockfile.Held(filepath.Join(dir, host.LockName)); held {
			return fmt.Errorf("the daemon of %s is still running", dir)
		}
		return nil
	})
}

// powerOff takes the network away first, so that no peer sees a connection end.
func (m *machine) powerOff(ctx context.Context) error {
	halted := m.Halt()
	m.init.Kill()
	all, err := m.daemons()
	for _, d := range all {
		err = errors.Join(err, awaitEnd(ctx, d[1]))
	}
	return errors.Join(halted, err, os.RemoveAll(m.files.Run))
}

// powerOn starts all daemons at once, without waiting for the network.
func (m *machine) powerOn(ctx context.Context) error {
	all, err := m.daemons()
	if err := errors.Join(err, m.startInit(ctx), m.Boot()); err != nil {
		return err
	}
	var starting errgroup.Group
	for _, d := range all {
		starting.Go(func() error { return m.start(ctx, d[0], d[1]) })
	}
	return starting.Wait()
}

// listensAt returns the addresses at which other machines can connect to this one's daemons.
func (m *machine) listensAt(ctx context.Context) (all []string, err error) {
	out, err := m.exec(ctx, "ss", "-Hltn")
	for line := range strings.Lines(out) {
		at, failure := netip.ParseAddrPort(strings.Fields(line)[3])
		if err = errors.Join(err, failure); !at.Addr().IsLoopback() {
			all = append(all, at.Addr().String())
		}
	}
	slices.Sort(all)
	return slices.Compact(all), err
}
