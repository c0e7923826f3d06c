package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/nbd"
)

// keptSnapshots is how many snapshots of each volume a rotation leaves.
const keptSnapshots = 2

// operation is something that an administrator does to the volume of a running guest.
type operation func(*soak, context.Context, *guest) error

var operations = map[string]operation{
	"rotate":   (*soak).rotate,
	"rollback": (*soak).rollBack,
	"clone":    (*soak).clone,
	"trim":     (*soak).trim,
	"migrate":  (*soak).migrate,
	"backup":   (*soak).backUp,
}

// snapshot is a snapshot of a running guest.
type snapshot struct {
	name     string // VOLUME@NAME
	from, to int64  // the bounds of its last transaction
	digest   uint64
}

// digest reads a whole snapshot. Each host prefers its own replicas, so a random one does that.
func (s *soak) digest(ctx context.Context, name string) (uint64, error) {
	path := s.site.scratch + "/snapshot"
	if err := shell(ctx, `nbdcopy -C 1 --requests=8 "$1" "$2"`, s.anyHost(nil).uri(name), path); err != nil {
		return 0, err
	}
	file, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	sum := xxhash.New()
	_, err = io.Copy(sum, file)
	return sum.Sum64(), errors.Join(err, file.Close(), os.Remove(path))
}

// rotate takes a snapshot, and deletes the oldest one.
func (s *soak) rotate(ctx context.Context, g *guest) (err error) {
	taken := snapshot{name: fmt.Sprintf("%s@s%d", g.volume, s.done["rotate"]), from: g.committed.Load()}
	if err := sequence(ctx, s.site.admin().command("snapshot", "create", taken.name), g.awaitProgress); err != nil {
		return err
	}
	taken.to = g.committed.Load()
	if taken.digest, err = s.digest(ctx, taken.name); err != nil {
		return err
	}
	g.snapshots = append(g.snapshots, taken)
	return s.expire(ctx, g, keptSnapshots)
}

// expire deletes the oldest snapshots, which must still have the bytes that they had at first.
func (s *soak) expire(ctx context.Context, g *guest, keep int) error {
	for ; len(g.snapshots) > keep; g.snapshots = g.snapshots[1:] {
		old := g.snapshots[0]
		now, err := s.digest(ctx, old.name)
		if err != nil {
			return err
		}
		if now != old.digest {
			return fmt.Errorf("the content of snapshot %s has changed", old.name)
		}
		if err := s.site.admin().command("snapshot", "delete", old.name, "--yes")(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (s *soak) rollBack(ctx context.Context, g *guest) error {
	to := pick(s.rnd, g.snapshots)
	if err := sequence(ctx, g.stop, onceClosed(s.site.admin().command("snapshot", "rollback", to.name, "--yes"))); err != nil {
		return err
	}
	g.committed.Store(to.from)
	if err := sequence(ctx, g.connect, g.check); err != nil {
		return err
	}
	if found := g.committed.Load(); found > to.to {
		return fmt.Errorf("after the rollback to %s there are %d transactions, want at most %d", to.name, found, to.to)
	}
	return sequence(ctx, g.call("mount_disk"), g.start)
}

// onceClosed repeats a command while it is refused because its volume is in use. A host that has
// yet to detect a dead chunk server needs longer to close a volume than the command waits.
func onceClosed(command action) action {
	const closeTimeout = 20 * time.Second
	return func(ctx context.Context) error {
		return await(ctx, closeTimeout, func() error {
			err := command(ctx)
			if err != nil && strings.Contains(err.Error(), "close it there") {
				return err
			}
			return eventually.Abort(err)
		})
	}
}

// copyName is the name of all clones and restored volumes, because users reuse names.
const copyName = "copy"

// clone runs a second guest on a clone, which it flattens meanwhile.
func (s *soak) clone(ctx context.Context, g *guest) error {
	source, admin := pick(s.rnd, g.snapshots), s.site.admin()
	c := g.copyIn(copyName, s.anyHost(nil), source.from)
	return sequence(ctx, admin.command("clone", source.name, copyName), c.boot, admin.command("flatten", copyName), c.awaitProgress,
		c.stop, c.inspect, admin.command("rm", copyName, "--force"))
}

func (s *soak) trim(ctx context.Context, g *guest) error { return g.call("trim")(ctx) }

// migrate moves a running guest. As in a live migration, the source host keeps the volume open for
// a while, so the destination forwards its requests at first.
func (s *soak) migrate(ctx context.Context, g *guest) error {
	from, to := g.host, s.anyHost(g.host)
	source, err := nbd.Connect(from.uri(g.volume))
	if err != nil {
		return err
	}
	err = sequence(ctx, to.command("attach", g.volume), g.call("fsfreeze -f $MNT"), func(context.Context) error {
		g.host = to
		g.device.cable.move(to.socket())
		return nil
	}, g.call("fsfreeze -u $MNT"), g.awaitProgress)
	if err := errors.Join(err, source.Close()); err != nil {
		return err
	}
	return sequence(ctx, from.command("detach", g.volume), g.awaitProgress)
}

func (s *soak) backupCommand(args ...string) action {
	args = append(args, "--repo", s.site.scratch+"/backups", "--password-file", s.site.passwordFile())
	return s.site.admin().command(append([]string{"backup"}, args...)...)
}

// backUp makes an incremental backup, restores it, and checks the result.
func (s *soak) backUp(ctx context.Context, g *guest) error {
	restored := g.copyIn(copyName, s.anyHost(nil), g.committed.Load())
	return sequence(ctx, s.backupCommand("create", g.volume), s.backupCommand("restore", g.volume, "--to", copyName),
		restored.inspect, s.site.admin().command("rm", copyName, "--force"))
}
