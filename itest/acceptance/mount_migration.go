package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/mounts"
	"pstorage/meta/retry"
)

const (
	rootDisk = "root.qcow2"
	// filesBetween is how many files the guest syncs before the next thing happens to it.
	filesBetween     = 4
	migrationTimeout = 30 * time.Minute // of the whole trial
	refusal          = "Device or resource busy"
)

// hypervisor runs a guest on the hosts of a migratedGuest, which it names by their indexes.
type hypervisor interface {
	// start boots the guest.
	start(ctx context.Context, host int) error
	// migrate moves the guest while it runs.
	migrate(ctx context.Context, from, to int) error
	// input returns the socket of the guest's third serial line.
	input(host int) string
	// cut kills the guest.
	cut(host int)
	// awaitEnd waits until the guest has switched itself off.
	awaitEnd(ctx context.Context, host int) error
	// close ends whatever is left.
	close() error
}

// migratedGuest is a guest whose root file system is in a qcow2 file of a cluster that two hosts
// mount. Its script is guest/load.sh.
type migratedGuest struct {
	hypervisor
	dir            string
	kernel, initrd string
	hosts          [2]*mounts.Host
	on             int // index of the host that runs it
}

// The guest's files in its folder.
func (g *migratedGuest) job() string     { return filepath.Join(g.dir, "job.tar") }
func (g *migratedGuest) console() string { return filepath.Join(g.dir, "console") }
func (g *migratedGuest) output() string  { return filepath.Join(g.dir, "output") }

// disk is the path of the root disk, on either host.
func (g *migratedGuest) disk() string { return filepath.Join(g.hosts[0].Dir, rootDisk) }

const kernelArguments = "root=/dev/vda rw init=/sbin/guest-init console=ttyS0 quiet panic=-1 mitigations=off"

func (j *runner) mountMigration(ctx context.Context) (string, error) {
	return j.migrate(ctx, func(_ context.Context, g *migratedGuest) (hypervisor, error) { return &plainQEMU{g: g}, nil })
}

// migrate installs a guest on a mount, migrates it again and again, and cuts its host's power in
// the middle.
func (j *runner) migrate(ctx context.Context, with func(context.Context, *migratedGuest) (hypervisor, error)) (said string, err error) {
	ctx, cancel := context.WithTimeout(ctx, migrationTimeout)
	defer cancel()
	c, err := cluster.New(ctx, j.binary, j.dir, cluster.Options{})
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, c.Stop()) }()
	g := &migratedGuest{dir: j.dir}
	for i := range g.hosts {
		if g.hosts[i], err = mounts.NewHost(ctx, c, fmt.Sprint("host", i+1)); err != nil {
			return "", err
		}
		defer func() { err = errors.Join(err, g.hosts[i].Close()) }()
	}
	if err := g.install(ctx); err != nil {
		return "", err
	}
	if g.hypervisor, err = with(ctx, g); err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, g.close()) }()
	half := j.mount.migrations / 2
	for _, step := range []func(context.Context) error{
		g.boot, g.refuseSecondHost, g.migrations(half), g.cutPower, g.boot, g.migrations(j.mount.migrations - half), g.shutDown, g.check,
	} {
		if err := step(ctx); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("%d live migrations and a power cut; a second host was refused; all %d files that were synced are there; image and ext4 are clean",
		j.mount.migrations, len(g.said("synced "))), nil
}

// run runs a program in the mount of the guest's host.
func (g *migratedGuest) run(ctx context.Context, line ...string) error {
	if out, err := g.hosts[g.on].Command(ctx, "", line...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(line, " "), err, out)
	}
	return nil
}

// install copies the guests' root file system to the mount.
func (g *migratedGuest) install(ctx context.Context) error {
	out, err := exec.CommandContext(ctx, guestScript, "files").Output()
	files := strings.Split(strings.TrimSpace(string(out)), "\n")
	if err != nil || len(files) != 3 {
		return fmt.Errorf("guest's image: %v: %s", err, out)
	}
	g.kernel, g.initrd = files[0], files[1]
	return g.run(ctx, "qemu-img", "convert", "-t", "none", "-f", "raw", "-O", "qcow2", files[2], rootDisk)
}

// boot starts the guest with the list of all files that it has synced before, which it verifies.
func (g *migratedGuest) boot(ctx context.Context) error {
	script, err := os.ReadFile(filepath.Join(guestFolder, "load.sh"))
	err = errors.Join(err, os.WriteFile(filepath.Join(g.dir, "script"), script, 0o644),
		os.WriteFile(filepath.Join(g.dir, "sums"), []byte(strings.Join(g.said("synced "), "")), 0o644))
	if err == nil {
		err = g.run(ctx, "tar", "-C", g.dir, "-cf", g.job(), "script", "sums")
	}
	if err == nil {
		err = g.start(ctx, g.on)
	}
	if err != nil {
		return err
	}
	return g.awaitFiles(ctx)
}

// said returns the rest of each whole line that the guest has begun with a prefix.
func (g *migratedGuest) said(prefix string) (lines []string) {
	text, _ := os.ReadFile(g.output()) // there is none before the first boot
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, prefix); ok && strings.HasSuffix(rest, "\n") {
			lines = append(lines, rest)
		}
	}
	return lines
}

// awaitFiles waits until the guest has synced some more files.
func (g *migratedGuest) awaitFiles(ctx context.Context) error {
	want := len(g.said("synced ")) + filesBetween
	if err := poll(ctx, func() (bool, error) { return len(g.said("synced ")) >= want, nil }); err != nil {
		return fmt.Errorf("the guest does not go on (see %s and %s): %w", g.output(), g.console(), err)
	}
	return nil
}

// poll waits until something is done, or has failed: for as long as a guest may take to boot.
func poll(ctx context.Context, look func() (done bool, err error)) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	for {
		if done, err := look(); done || err != nil {
			return err
		}
		if err := retry.Sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

// refuseSecondHost tries to start the same guest on the other host.
func (g *migratedGuest) refuseSecondHost(ctx context.Context) error {
	if err := g.start(ctx, 1-g.on); err == nil || !strings.Contains(err.Error(), refusal) {
		return fmt.Errorf("a second host starts the guest: %v, want %q", err, refusal)
	}
	return g.awaitFiles(ctx)
}

func (g *migratedGuest) migrations(count int) func(context.Context) error {
	return func(ctx context.Context) error {
		for range count {
			began := time.Now()
			if err := g.migrate(ctx, g.on, 1-g.on); err != nil {
				return err
			}
			g.on = 1 - g.on
			fmt.Printf("      migrated to host%d in %v\n", g.on+1, time.Since(began).Round(100*time.Millisecond))
			if err := g.awaitFiles(ctx); err != nil {
				return err
			}
		}
		return nil
	}
}

// cutPower kills the guest together with the process that serves its host's mount. The other host
// takes over when the lease has run out, and finds that the image has lost nothing but space.
func (g *migratedGuest) cutPower(ctx context.Context) error {
	dead := g.hosts[g.on]
	dead.Server.Kill() // first, so that it does not close the file
	g.cut(g.on)
	if err := g.endLine(); err != nil {
		return err
	}
	g.on = 1 - g.on
	var err error
	if waited := poll(ctx, func() (bool, error) {
		err = g.run(ctx, "qemu-img", "check", "-T", "none", "-r", "leaks", rootDisk)
		return err == nil || !strings.Contains(err.Error(), refusal), nil
	}); waited != nil || err != nil {
		return errors.Join(waited, err)
	}
	return dead.Mount(ctx)
}

// endLine removes the last line of the guest's output if that was cut short.
func (g *migratedGuest) endLine() error {
	text, err := os.ReadFile(g.output())
	if err != nil {
		return err
	}
	return os.Truncate(g.output(), int64(strings.LastIndexByte(string(text), '\n')+1))
}

// shutDown has the guest verify all files, and switch itself off.
func (g *migratedGuest) shutDown(ctx context.Context) error {
	line, err := net.Dial("unix", g.input(g.on))
	if err != nil {
		return err
	}
	defer line.Close()
	if _, err := fmt.Fprintln(line, "stop"); err != nil {
		return err
	}
	if err := g.awaitEnd(ctx, g.on); err != nil {
		return err
	}
	if got, want := strings.Join(g.said("verified "), ""), fmt.Sprintln(len(g.said("synced "))); got != want {
		return fmt.Errorf("the guest has verified %q files, want %q (see %s)", got, want, g.output())
	}
	return nil
}

// check checks the image, and the file system in it, from the host that did not run the guest last.
func (g *migratedGuest) check(ctx context.Context) error {
	g.on = 1 - g.on
	raw := filepath.Join(g.dir, "root.raw")
	defer os.Remove(raw)
	if err := g.run(ctx, "qemu-img", "check", "-T", "none", rootDisk); err != nil {
		return err
	}
	if err := g.run(ctx, "qemu-img", "convert", "-T", "none", "-O", "raw", rootDisk, raw); err != nil {
		return err
	}
	return g.run(ctx, "e2fsck", "-fn", raw)
}
