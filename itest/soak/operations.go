package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"pstorage/admin/views"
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
	"trash":    (*soak).trash,
	"mirror":   (*soak).mirror,

	"backup-directory": (*soak).backUpDirectory,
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

func (s *soak) backupArgs(args ...string) []string {
	return slices.Concat([]string{"backup"}, args, []string{"--repo", s.site.scratch + "/backups", "--password-file", s.site.passwordFile()})
}

func (s *soak) backupCommand(args ...string) action {
	return s.site.admin().command(s.backupArgs(args...)...)
}

// backUp makes an incremental backup, restores it, and checks the result.
func (s *soak) backUp(ctx context.Context, g *guest) error {
	restored := g.copyIn(copyName, s.anyHost(nil), g.committed.Load())
	return sequence(ctx, s.backupCommand("create", g.volume), s.backupCommand("restore", g.volume, "--to", copyName),
		restored.inspect, s.site.admin().command("rm", copyName, "--force"))
}

// backUpDirectory backs up a directory with a volume and files, deletes it, and restores it. Each
// time, the same names belong to a new directory.
func (s *soak) backUpDirectory(ctx context.Context, g *guest) error {
	source, admin := pick(s.rnd, g.snapshots), s.site.admin()
	restored := g.copyIn(copyName, s.anyHost(nil), source.from)
	var created []views.Backup
	create := func(ctx context.Context) error { return s.site.query(ctx, &created, s.backupArgs("create", "shop")...) }
	restore := func(ctx context.Context) error {
		i := slices.IndexFunc(created, func(b views.Backup) bool { return b.Directory })
		if i < 0 {
			return fmt.Errorf("the backup has no listing: %v", created)
		}
		return s.backupCommand("restore", created[i].At())(ctx)
	}
	note, content := fmt.Sprint("shop/note", s.done["backup-directory"]), fmt.Sprintf("seq %d 100000", s.rnd.IntN(1000))
	return sequence(ctx, admin.command("mkdir", "shop"), admin.command("clone", source.name, "shop/db"),
		admin.inMount(fmt.Sprintf("echo small >%s; %s >shop/large; sync shop/large", note, content)),
		create, admin.command("rm", "shop/db", "--force"), admin.inMount("rm -r shop"),
		restore, onceClosed(admin.command("rename", "shop/db", copyName)), restored.inspect,
		admin.inMount(fmt.Sprintf("grep -qx small %[1]s; %[2]s | cmp - shop/large; rm %[1]s shop/large; rmdir shop", note, content)),
		admin.command("rm", copyName, "--force"))
}

// trash deletes a guest's volume, lets another one have its name for a while, and restores it.
func (s *soak) trash(ctx context.Context, g *guest) error {
	admin := s.site.admin()
	return sequence(ctx, g.stop, admin.command("set-attr", g.volume, "trash=1h"), admin.command("rm", g.volume, "--force"),
		s.site.store(g.volume, coldData[:1<<20]), admin.command("rm", g.volume, "--force"),
		admin.command("trash", "restore", g.volume), admin.command("set-attr", g.volume, "trash=off"), g.boot)
}

// mirror replicates a running guest, and checks the replica at the other site.
func (s *soak) mirror(ctx context.Context, g *guest) error {
	if err := s.mirrors.ensure(ctx, g.volume); err != nil {
		return err
	}
	peer := s.mirrors.peer
	replica := g.copyIn(copyName, peer, g.committed.Load())
	return sequence(ctx, s.mirrors.sync(g.volume), peer.command("mirror", "clone", g.volume, "drill"),
		peer.command("rename", "drill/"+g.volume, copyName), replica.inspect, peer.command("rm", copyName, "--force"), peer.command("rm", "drill"))
}
