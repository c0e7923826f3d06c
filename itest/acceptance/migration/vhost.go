package migration

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/target/vhost/exports"
)

const (
	// filesPerStep is how many files guest/filesystem.sh writes between two steps.
	filesPerStep = 6
	// trimmedStart and trimmedSize are the area that it discards and zeroes.
	trimmedStart, trimmedSize = 3 << 30, 8 << 20
)

// vhostGuest is a guest whose root disk is served over vhost-user-blk.
type vhostGuest struct {
	*verifier
	qemu     *plainQEMU
	restarts int
}

// vhostUserBlk has a guest verify its root file system while it migrates and targetd restarts.
func (j *runner) vhostUserBlk(ctx context.Context) (string, error) {
	return j.withVerifier(ctx, func(ctx context.Context, v *verifier) (_ string, err error) {
		g := &vhostGuest{verifier: v}
		if g.qemu, err = v.newQEMU(ctx, 0); err != nil {
			return "", err
		}
		defer func() { err = errors.Join(err, g.qemu.close()) }()
		for _, step := range []func(context.Context) error{g.install, g.boot, g.trim, g.grow} {
			if err := step(ctx); err != nil {
				return "", err
			}
		}
		for round := range j.Mount.Migrations {
			if err := g.migrateAndRestart(ctx, round); err != nil {
				return "", fmt.Errorf("round %d: %w", round+1, err)
			}
		}
		if err := g.restartWhilePaused(ctx); err != nil {
			return "", err
		}
		if err := g.finish(ctx); err != nil {
			return "", err
		}
		return fmt.Sprintf("%d migrations, %d restarts of targetd, %d files written and verified; discard, write zeroes and resize work",
			j.Mount.Migrations, g.restarts, len(g.said("wrote "))), nil
	})
}

// install exports the volume and a snapshot on both hosts, and uses the arguments that this prints.
func (g *vhostGuest) install(ctx context.Context) error {
	h := g.host()
	err := errors.Join(g.setScript(ctx, "filesystem.sh"), g.other().pstorage(ctx, "attach", guestVolume),
		h.pstorage(ctx, "snapshot", "create", guestVolume, "--name", "installed"),
		h.run(ctx, "qemu-io", "-f", "raw", "-c", fmt.Sprintf("write -P 7 %d %d", trimmedStart, trimmedSize), localNBD+guestVolume))
	var disks [2][]string
	for i, h := range g.hosts {
		root, rootErr := h.exportToGuest(ctx, guestVolume)
		snapshot, snapshotErr := h.exportToGuest(ctx, guestVolume+"@installed")
		err = errors.Join(err, rootErr, snapshotErr)
		disks[i] = slices.Concat([]string{"-smp", "2", "-accel", "tcg,thread=single", "-machine", "memory-backend=mem",
			"-object", "memory-backend-memfd,id=mem,share=on,size=" + guestMemory},
			root, []string{"-drive", "if=none,id=job,format=raw,readonly=on,file=" + g.job(), "-device", "virtio-blk-pci,drive=job"}, snapshot)
	}
	g.qemu.machine = func(host int) []string { return disks[host] }
	g.qemu.expected = isReconnection
	return err
}

// isReconnection reports whether QEMU prints a line whenever its back end disappears.
func isReconnection(line string) bool {
	return slices.ContainsFunc([]string{"Failed to read msg header", "Failed to set msg fds", "Failed to write msg", "ring restore failed",
		"Unexpected end-of-file", "Failed to read from slave", "Unable to connect character device", "vhost_set_vring_call failed"},
		func(text string) bool { return strings.Contains(line, text) })
}

// exportToGuest creates a socket, and returns QEMU's arguments for it.
func (h *computeHost) exportToGuest(ctx context.Context, volume string) ([]string, error) {
	command := h.command(ctx, h.site.Binary, "-c", cluster.Name, "vhost", "export", volume, "--json")
	command.Stderr = os.Stderr
	out, err := command.Output()
	var export struct {
		Arguments []string `json:"qemu_arguments"`
	}
	if err == nil {
		err = json.Unmarshal(out, &export)
	}
	return export.Arguments, err
}

func (g *vhostGuest) boot(ctx context.Context) error {
	if err := g.qemu.start(ctx, g.on); err != nil {
		return err
	}
	disk, err := g.awaitLine(ctx, "disk ", 1)
	if serial, rest, _ := strings.Cut(disk, " "); err == nil && (len(serial) != 20 || rest != "2 write back") {
		err = fmt.Errorf("the guest's disk has the serial number, queues and cache mode %q", disk)
	}
	return errors.Join(err, g.awaitFiles(ctx))
}

// awaitLine waits until the guest has printed a number of lines with a prefix, and returns the rest
// of the last one.
func (g *vhostGuest) awaitLine(ctx context.Context, prefix string, count int) (string, error) {
	if err := poll(ctx, func() (bool, error) { return len(g.said(prefix)) >= count, g.failure() }); err != nil {
		return "", fmt.Errorf("the guest does not print %q (see %s and %s): %w", prefix, g.output(), g.console(), err)
	}
	return strings.TrimSpace(g.said(prefix)[count-1]), nil
}

// awaitFiles waits until the writers of both queues have made progress.
func (g *vhostGuest) awaitFiles(ctx context.Context) error {
	first, second := len(g.said("wrote 0 ")), len(g.said("wrote 1 "))
	_, err := g.awaitLine(ctx, "wrote 0 ", first+filesPerStep/2)
	if err == nil {
		_, err = g.awaitLine(ctx, "wrote 1 ", second+filesPerStep/2)
	}
	return err
}

// ask sends the guest a command, and checks the rest of its next line with a prefix.
func (g *vhostGuest) ask(ctx context.Context, command, prefix, want string) error {
	count := len(g.said(prefix))
	line, err := net.Dial("unix", g.qemu.input(g.on))
	if err != nil {
		return err
	}
	defer line.Close()
	if _, err := fmt.Fprintln(line, command); err != nil {
		return err
	}
	got, err := g.awaitLine(ctx, prefix, count+1)
	if err == nil && got != want {
		err = fmt.Errorf("the guest has %s%s, want %s", prefix, got, want)
	}
	return err
}

func (g *vhostGuest) trim(ctx context.Context) error {
	if err := g.ask(ctx, "trim", "trimmed ", "1073741824 1073741824"); err != nil {
		return err
	}
	c, err := g.host().connect(guestVolume)
	if err != nil {
		return err
	}
	defer c.Close()
	data := make([]byte, trimmedSize)
	if err = c.Read(data, trimmedStart); err == nil && bytes.Count(data, []byte{0}) != len(data) {
		err = errors.New("the discarded area has data over NBD")
	}
	return err
}

// grow resizes the volume while targetd runs, and again while it is down.
func (g *vhostGuest) grow(ctx context.Context) error {
	h := g.host()
	if err := h.pstorage(ctx, "resize", guestVolume, "-s", "11G"); err != nil {
		return err
	}
	if err := g.ask(ctx, "grow", "grown ", fmt.Sprint(11<<30)); err != nil {
		return err
	}
	h.targetd.Kill()
	g.restarts++
	err := errors.Join(h.pstorage(ctx, "resize", guestVolume, "-s", "12G"), h.serve(ctx))
	if err == nil {
		err = g.ask(ctx, "grow", "grown ", fmt.Sprint(12<<30))
	}
	return errors.Join(err, h.pstorage(ctx, "snapshot", "create", guestVolume))
}

// migrateAndRestart migrates the guest and restarts the targetd of its new host. In turn, that is
// killed as soon as the guest runs there, killed with requests in flight, or stopped as for an
// upgrade.
func (g *vhostGuest) migrateAndRestart(ctx context.Context, round int) (err error) {
	began, from := time.Now(), g.on
	g.on = 1 - from
	g.qemu.arrived = g.awaitFiles
	if round%3 == 0 {
		g.qemu.arrived = g.awaitRunning
	}
	if err := g.qemu.migrate(ctx, from, g.on); err != nil {
		return err
	}
	migrated, targetd := time.Now(), g.host().targetd
	switch round % 3 {
	case 0:
		targetd.Kill()
	case 1:
		err = g.killWithRequests()
	case 2:
		_, err = targetd.Stop()
	}
	g.restarts++
	if err = errors.Join(err, g.host().serve(ctx)); err == nil {
		err = g.awaitFiles(ctx)
	}
	fmt.Printf("      migrated to %s in %v, working again %v after the end of targetd\n", g.host().name,
		migrated.Sub(began).Round(100*time.Millisecond), time.Since(migrated).Round(100*time.Millisecond))
	return err
}

func (g *vhostGuest) awaitRunning(ctx context.Context) error {
	return poll(ctx, func() (bool, error) {
		status, err := g.qemu.hosts[g.on].execute("query-status", nil)
		return status == "running", err
	})
}

// killWithRequests kills targetd while a paused chunk server holds up the guest's writes. Reads
// from the other servers overtake them.
func (g *vhostGuest) killWithRequests() error {
	server := g.CS[0]
	err := server.Pause()
	time.Sleep(time.Second)
	g.host().targetd.Kill()
	return errors.Join(err, server.Signal(syscall.SIGCONT))
}

// restartWhilePaused kills targetd while the guest is paused. QEMU 7.2 then reconnects without a
// handshake.
func (g *vhostGuest) restartWhilePaused(ctx context.Context) error {
	h, guest := g.host(), g.qemu.hosts[g.on]
	if _, err := guest.execute("stop", nil); err != nil {
		return err
	}
	h.targetd.Kill()
	g.restarts++
	if err := h.serve(ctx); err != nil {
		return err
	}
	err := poll(ctx, func() (bool, error) {
		var list []exports.Export
		out, err := h.command(ctx, h.site.Binary, "-c", cluster.Name, "vhost", "exports", "--json").Output()
		err = errors.Join(err, json.Unmarshal(out, &list))
		return !slices.ContainsFunc(list, func(e exports.Export) bool { return e.Connections == 0 }), err
	})
	if err == nil {
		_, err = guest.execute("cont", nil)
	}
	return errors.Join(err, g.awaitFiles(ctx))
}

// finish has the guest check its file system and shut down.
func (g *vhostGuest) finish(ctx context.Context) error {
	if err := errors.Join(stopGuest(ctx, g.qemu, g.on), g.failure()); err != nil {
		return err
	}
	if got := strings.Join(g.said("finished "), ""); got != "16\n" {
		return fmt.Errorf("the guest has not verified its 16 files (see %s)", g.output())
	}
	return g.host().pstorage(ctx, "vhost", "unexport", guestVolume)
}
