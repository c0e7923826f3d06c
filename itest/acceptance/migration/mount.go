package migration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/mounts"
)

const (
	rootDisk = "root.qcow2"
	// filesBetween is how many files the guest syncs before the next thing happens to it.
	filesBetween     = 4
	migrationTimeout = 30 * time.Minute // of the whole trial
	refusal          = "Device or resource busy"
)

// migratedGuest is a guest whose root file system is in a qcow2 file of a cluster that two hosts
// mount. Its script is guest/load.sh.
type migratedGuest struct {
	hypervisor
	*guestFiles
	hosts [2]*mounts.Host
	on    int // index of the host that runs it
}

// disk is the path of the root disk, on either host.
func (g *migratedGuest) disk() string { return filepath.Join(g.hosts[0].Dir, rootDisk) }

func (j *runner) mountMigration(ctx context.Context) (string, error) {
	return j.migrate(ctx, func(_ context.Context, g *migratedGuest) (hypervisor, error) {
		return &plainQEMU{
			g: g.guestFiles, drive: "if=virtio,format=qcow2,cache=none,aio=native,discard=unmap,file=" + g.disk(), arrived: g.awaitFiles,
			command: func(ctx context.Context, host int, line ...string) *exec.Cmd {
				return g.hosts[host].Command(ctx, "", line...)
			},
		}, nil
	})
}

const mountedDisk = `<disk type='file'>
  <driver name='qemu' type='qcow2' cache='none' io='native' discard='unmap'/><source file='%s'/><target dev='vda' bus='virtio'/>
</disk>`

func (j *runner) mountLibvirt(ctx context.Context) (string, error) {
	return j.migrate(ctx, func(ctx context.Context, g *migratedGuest) (hypervisor, error) {
		l, err := newLibvirt(ctx, g.guestFiles, "guest", fmt.Sprintf(mountedDisk, g.disk()))
		if err != nil {
			return nil, err
		}
		l.qemuConf += "remember_owner = 0\n" // as docs/how-to/mount.md asks
		l.enter = func(host int) []string { return append(g.hosts[host].Enter(), "unshare", "--net") }
		return l, nil
	})
}

// migrate installs a guest on a mount, migrates it again and again, and cuts its host's power in
// the middle.
func (j *runner) migrate(ctx context.Context, with func(context.Context, *migratedGuest) (hypervisor, error)) (said string, err error) {
	ctx, cancel := context.WithTimeout(ctx, migrationTimeout)
	defer cancel()
	c, err := cluster.New(ctx, j.Binary, j.Dir, cluster.Options{})
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, c.Stop()) }()
	g := &migratedGuest{}
	if g.guestFiles, err = newGuestFiles(ctx, j.Dir); err != nil {
		return "", err
	}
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
	half := j.Mount.Migrations / 2
	for _, step := range []func(context.Context) error{
		g.boot, g.refuseSecondHost, g.migrations(half), g.cutPower, g.boot, g.migrations(j.Mount.Migrations - half), g.shutDown, g.check,
	} {
		if err := step(ctx); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("%d live migrations and a power cut; a second host was refused; all %d files that were synced are there; image and ext4 are clean",
		j.Mount.Migrations, len(g.said("synced "))), nil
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
	return g.run(ctx, "qemu-img", "convert", "-t", "none", "-f", "raw", "-O", "qcow2", g.image, rootDisk)
}

// boot starts the guest with the list of all files that it has synced before, which it verifies.
func (g *migratedGuest) boot(ctx context.Context) error {
	script, err := os.ReadFile(filepath.Join(trial.GuestDir, "load.sh"))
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

// awaitFiles waits until the guest has synced some more files.
func (g *migratedGuest) awaitFiles(ctx context.Context) error {
	want := len(g.said("synced ")) + filesBetween
	if err := poll(ctx, func() (bool, error) { return len(g.said("synced ")) >= want, nil }); err != nil {
		return fmt.Errorf("the guest does not go on (see %s and %s): %w", g.output(), g.console(), err)
	}
	return nil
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

// shutDown has the guest verify all files, and switch itself off.
func (g *migratedGuest) shutDown(ctx context.Context) error {
	if err := stopGuest(ctx, g.hypervisor, g.on); err != nil {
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
