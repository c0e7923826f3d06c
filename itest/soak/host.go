package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/hosts"
)

const (
	mdsName      = "mds"
	frontEndName = "targetd"
)

// host is a server with its own name, network, boot ID, system disk and data disks.
type host struct {
	site    *site
	name    string
	cluster string
	net     *hosts.Host
	system  disk // has the configuration, and the metadata server if there is one
	data    []disk
	dead    disk // its chunk server does not start with the host
	hasMDS  bool
	up      bool
	daemons map[string]*cluster.Process

	external string // the NBD socket of a host that the test does not control
}

func (h *host) path(name string) string { return filepath.Join(h.site.scratch, h.name, name) }

func (h *host) socket() string { return cmp.Or(h.external, h.path("nbd")) }

func (h *host) uri(volume string) string { return "nbd+unix:///" + volume + "?socket=" + h.socket() }

func (h *host) disks() []disk { return append([]disk{h.system}, h.data...) }

// enter returns the command line that runs a program on the host, with mounts of its own.
func (h *host) enter(program ...string) []string {
	const setUp = `echo "$0" >/proc/sys/kernel/hostname; mount --bind "$1" /proc/sys/kernel/random/boot_id; shift; exec "$@"`
	return slices.Concat(h.net.Enter(), []string{"unshare", "--uts", "--mount", "--propagation", "slave", "sh", "-ec", setUp,
		h.name, h.path("boot_id"), "env", "PSTORAGE_ROOT=" + h.system.dir}, program)
}

// commandLine returns the command line that runs pstorage on the host.
func (h *host) commandLine(args ...string) []string {
	return append(h.enter(h.site.binary, "-c", h.cluster), args...)
}

// inMount returns an action that runs a script in the root of a mount of the cluster.
func (h *host) inMount(script string) action {
	const around = `mkdir -p "$2"; "$0" -c "$1" mount "$2"; trap 'umount "$2"' EXIT; (cd "$2"; sh -ec "$3")`
	return func(ctx context.Context) error {
		line := h.enter("sh", "-ec", around, h.site.binary, h.cluster, h.path("mount"), script)
		if _, err := output(exec.CommandContext(ctx, line[0], line[1:]...)); err != nil {
			return fmt.Errorf("%s: %s: %w", h.name, script, err)
		}
		return nil
	}
}

// run runs a pstorage command, and returns its output.
func (h *host) run(ctx context.Context, args ...string) (string, error) {
	line := h.commandLine(args...)
	out, err := output(exec.CommandContext(ctx, line[0], line[1:]...))
	if err != nil {
		return "", fmt.Errorf("%s: pstorage %s: %w", h.name, strings.Join(args, " "), err)
	}
	return out, nil
}

// command returns an action that runs a pstorage command.
func (h *host) command(args ...string) action {
	return func(ctx context.Context) error {
		_, err := h.run(ctx, args...)
		return err
	}
}

// daemon returns an action that starts a daemon.
func (h *host) daemon(name string, args ...string) action {
	return func(ctx context.Context) (err error) {
		full := h.name + "-" + name
		h.daemons[name], err = cluster.Start(ctx, full, filepath.Join(h.site.logs, full+".log"), nil, h.commandLine(args...)...)
		return err
	}
}

func chunkServerDir(d disk) string  { return d.dir + "/cs" }
func chunkServerName(d disk) string { return filepath.Base(d.dir) }

func (h *host) mdsDir() string { return h.system.dir + "/mds" }

func (h *host) startMDS() action { return h.daemon(mdsName, "mdsd", "-r", h.mdsDir()) }

func (h *host) startChunkServer(d disk) action {
	return h.daemon(chunkServerName(d), "csd", "-r", chunkServerDir(d))
}

func (h *host) startFrontEnd() action {
	return h.daemon(frontEndName, "targetd", "--nbd", "unix:"+h.socket())
}

func (h *host) newBootID(ctx context.Context) error {
	return shell(ctx, `cat /proc/sys/kernel/random/uuid >"$1"`, h.path("boot_id"))
}

// addDisk returns the actions that put a new disk into service.
func (h *host) addDisk(d disk) []action {
	return []action{d.format, h.command("make-cs", "-r", chunkServerDir(d)), h.startChunkServer(d)}
}

// install sets the host up with the commands of the manual. The first host creates the cluster.
func (h *host) install(ctx context.Context, first *host) error {
	actions := []action{h.system.format, h.newBootID, func(ctx context.Context) error {
		return shell(ctx, `mkdir -p "$1/etc/pstorage"; echo "$2" >"$1/etc/pstorage/host_id"; sync -f "$1"`, h.system.dir, h.name)
	}}
	makeMDS := []string{"make-mds", "-a", h.net.Address(), "-r", h.mdsDir()}
	if h == first {
		makeMDS = append(makeMDS, "-I", "--password-file", h.site.passwordFile())
	} else {
		actions = append(actions, h.command("-b", first.net.Address(), "auth-node", "--password-file", h.site.passwordFile()))
	}
	if h.hasMDS {
		actions = append(actions, h.command(makeMDS...), h.startMDS())
	}
	for _, d := range h.data {
		actions = append(actions, h.addDisk(d)...)
	}
	h.up = true
	return sequence(ctx, append(actions, h.startFrontEnd())...)
}

// boot starts a host that is off.
func (h *host) boot(ctx context.Context) error {
	actions := []action{h.newBootID}
	for _, d := range h.disks() {
		actions = append(actions, d.unmount, d.mount)
	}
	if h.hasMDS {
		actions = append(actions, h.startMDS())
	}
	for _, d := range h.data {
		if d != h.dead {
			actions = append(actions, h.startChunkServer(d))
		}
	}
	h.up = true
	return sequence(ctx, append(actions, h.startFrontEnd())...)
}

// stop stops a daemon cleanly, if it runs.
func (h *host) stop(name string) (err error) {
	if p := h.daemons[name]; p != nil {
		delete(h.daemons, name)
		_, err = p.Stop()
	}
	return err
}

// shutDown stops the daemons in the order that systemd would.
func (h *host) shutDown(context.Context) error {
	h.up = false
	errs := []error{h.stop(frontEndName)}
	for _, d := range h.data {
		errs = append(errs, h.stop(chunkServerName(d)))
	}
	return errors.Join(append(errs, h.stop(mdsName))...)
}

// cutPower ends the host at once. Its peers get no answer, not even a reset, until the network is
// healed.
func (h *host) cutPower(ctx context.Context) error {
	h.up = false
	errs := []error{h.net.Cut(hosts.Both)}
	for _, p := range h.daemons {
		p.Kill()
	}
	clear(h.daemons)
	for _, d := range h.disks() {
		errs = append(errs, d.fail(ctx))
	}
	return errors.Join(errs...)
}

// checkDaemons fails if a daemon has ended by itself.
func (h *host) checkDaemons(context.Context) error {
	for _, p := range h.daemons {
		if p.Ended() {
			return fmt.Errorf("%s has exited; see %s", p.Name, p.Log())
		}
	}
	return nil
}
