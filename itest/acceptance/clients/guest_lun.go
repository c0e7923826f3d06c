package clients

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/hosts"
)

const lunTarget = "changing"

// lunChange is a guest that uses a LUN of a registered target, while the LUN's number is given to
// another volume.
type lunChange struct {
	runner *runner
	net    *hosts.Net
	up     *cluster.Process
	guest  *cluster.Shell
	portal string
}

// guestLUN gives a LUN's number to another volume while a guest has the LUN's file system mounted.
func (j *runner) guestLUN(ctx context.Context) (string, error) {
	return trial.WithGuestNetwork(ctx, j.changeLUN)
}

func (j *runner) changeLUN(ctx context.Context, net *hosts.Net) (said string, err error) {
	g := &lunChange{runner: j, net: net, portal: net.Host(0).Address() + ":3260"}
	if err := g.start(ctx); err != nil {
		return "", err
	}
	defer func() { err = trial.StopProcess(g.up, err) }()
	if g.guest, err = j.BootOnSwitch(ctx, net, "lun.sh"); err != nil {
		return "", err
	}
	defer g.guest.Kill()
	return "a host that had the old volume mounted has written nothing to the new one, also when it came back by " +
		"itself, to a server that was restarted, too; a path that it found in standby works when it is active", g.run(ctx)
}

func (g *lunChange) start(ctx context.Context) (err error) {
	line := append(g.net.Host(0).Enter(), g.runner.Binary, "up", "--data", filepath.Join(g.runner.Dir, "data"), "--nbd", "", "--iscsi", "", "--insecure-network")
	g.up, err = cluster.Start(ctx, "up", filepath.Join(g.runner.Dir, "up.log"), nil, line...)
	return err
}

// iscsi runs a command of pstorage-iscsi on the host that serves the target.
func (g *lunChange) iscsi(ctx context.Context, line string) (string, error) {
	args := append(g.net.Host(0).Enter(), g.runner.Binary, "iscsi", "--timeout", "60s")
	args = append(args, strings.Fields(line)...)
	out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("pstorage iscsi %s: %w: %s", line, err, out)
	}
	return string(out), err
}

func (g *lunChange) run(ctx context.Context) error {
	steps := []func(context.Context) error{
		g.host("create -n " + lunTarget + " -a " + g.portal), g.host("lun-add -t " + lunTarget + " -l 1 -s 1G"), g.host("start -t " + lunTarget),
		g.does("attach " + g.portal), g.does("prepare"), g.does("write_file"),
	}
	steps = append(steps, g.whileLoggedIn()...)
	steps = append(steps, g.whileIdle()...)
	steps = append(steps, g.whileAway()...)
	steps = append(steps, g.whileStopped()...)
	return g.inOrder(ctx, append(steps, g.standby()...)...)
}

// whileLoggedIn: the guest keeps its session, and then loses the connection.
func (g *lunChange) whileLoggedIn() []func(context.Context) error {
	return []func(context.Context) error{
		g.host("lun-del -t " + lunTarget + " -l 1 --force"), g.host("lun-add -t " + lunTarget + " -l 1 -s 2G"),
		g.fails("write_disk"), g.fails("write_file"), g.untouched,
		g.reconnect, g.fails("write_disk"), g.untouched,
		g.does("umount /mnt"), g.does("logout"), g.does("login"), g.does("test $(sectors) = $((2 << 21))"), g.does("prepare"), g.does("write_file"),
	}
}

// whileIdle: the guest sends nothing until the server has forgotten its session.
func (g *lunChange) whileIdle() []func(context.Context) error {
	return []func(context.Context) error{
		g.host("lun-del -t " + lunTarget + " -l 1 --force"), g.host("lun-add -t " + lunTarget + " -l 1 -s 4G"),
		g.restart, g.until("FAILED"), g.until("LOGGED_IN"), g.fails("write_disk"), g.untouched,
		g.does("umount /mnt"), g.does("logout"), g.does("login"), g.does("prepare"), g.does("write_file"),
	}
}

// whileAway: another initiator uses the new volume first, and the guest then finds a server that
// has never seen it.
func (g *lunChange) whileAway() []func(context.Context) error {
	return []func(context.Context) error{
		g.cut, g.host("stop -f -t " + lunTarget), g.host("lun-del -t " + lunTarget + " -l 1 -y"), g.host("lun-add -t " + lunTarget + " -l 1 -s 5G"),
		g.restart, g.host("start -t " + lunTarget), g.another("write -P 90 0 8M"),
		g.heal, g.fails("write_disk"), g.fails("write_file"), g.another("read -P 90 0 8M"),
		g.does("umount /mnt"), g.does("logout"), g.does("login"), g.does("test $(sectors) = $((5 << 21))"), g.does("prepare"), g.does("write_file"),
		g.restart, g.until("FAILED"), g.until("LOGGED_IN"), g.does("write_file"), // the server knows the guest from now on
	}
}

// whileStopped: the guest logs in by itself at a server that has nothing in memory.
func (g *lunChange) whileStopped() []func(context.Context) error {
	return []func(context.Context) error{
		g.host("stop -f -t " + lunTarget), g.host("lun-del -t " + lunTarget + " -l 1 -y"), g.host("lun-add -t " + lunTarget + " -l 1 -s 3G"),
		g.restart, g.host("start -t " + lunTarget), g.until("LOGGED_IN"), g.fails("write_disk"), g.untouched,
		g.does("umount /mnt"), g.does("logout"),
	}
}

// standby: a path that is in standby when the guest finds it becomes a disk, too, and works when
// the path becomes active.
func (g *lunChange) standby() []func(context.Context) error {
	return []func(context.Context) error{
		g.host("set -t " + lunTarget + " --state 1=standby"), g.does("login"), g.does("test $(sectors) = $((3 << 21))"),
		g.does("disk=$(device)"), g.fails("write_disk"),
		g.host("set -t " + lunTarget + " --state 1=active"), g.does("write_disk"), g.does("logout"),
	}
}

func (g *lunChange) inOrder(ctx context.Context, steps ...func(context.Context) error) error {
	for i, step := range steps {
		if err := step(ctx); err != nil {
			return fmt.Errorf("step %d: %w", i+1, err)
		}
	}
	return nil
}

func (g *lunChange) host(line string) func(context.Context) error {
	return func(ctx context.Context) error { _, err := g.iscsi(ctx, line); return err }
}

func (g *lunChange) does(command string) func(context.Context) error {
	return func(ctx context.Context) error { _, err := g.guest.Do(ctx, command); return err }
}

func (g *lunChange) fails(command string) func(context.Context) error {
	return func(ctx context.Context) error {
		if _, err := g.guest.Do(ctx, command); err == nil {
			return errors.New("in the guest " + command + " succeeds")
		}
		return ctx.Err()
	}
}

// untouched checks that the LUN takes no space as long as nobody has written to it.
func (g *lunChange) untouched(ctx context.Context) error {
	out, err := g.iscsi(ctx, "list -t "+lunTarget)
	if err == nil && !strings.Contains(out, "Used:     0M") {
		err = fmt.Errorf("something was written to the new volume: %s", out)
	}
	return err
}

// reconnect makes the guest lose its connection, and waits until it has logged in again by itself.
func (g *lunChange) reconnect(ctx context.Context) error {
	return g.inOrder(ctx, g.cut, g.heal)
}

// cut makes the guest lose its connection, and keeps it away until heal is called.
func (g *lunChange) cut(ctx context.Context) error {
	if err := g.net.CutAddress(g.net.Host(0).Address()); err != nil {
		return err
	}
	return g.until("FAILED")(ctx)
}

func (g *lunChange) heal(ctx context.Context) error {
	if err := g.net.Heal(); err != nil {
		return err
	}
	return g.until("LOGGED_IN")(ctx)
}

// another uses the LUN from another host than the guest, with QEMU's initiator.
func (g *lunChange) another(command string) func(context.Context) error {
	return func(ctx context.Context) error {
		url := "iscsi://" + g.portal + "/iqn.2014-04.com.pstorage:" + lunTarget + "/1"
		args := append(g.net.Host(0).Enter(), "qemu-io", "-f", "raw", "-c", command, url)
		out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput()
		if err == nil && strings.Contains(string(out), "verification failed") {
			err = errors.New("something was written to the new volume")
		}
		if err != nil {
			err = fmt.Errorf("qemu-io %s: %w: %s", command, err, out)
		}
		return err
	}
}

// restart kills the server and starts it again.
func (g *lunChange) restart(ctx context.Context) error {
	g.up.Kill()
	return g.start(ctx)
}

// until waits until the guest's session is in a state.
func (g *lunChange) until(state string) func(context.Context) error {
	return func(ctx context.Context) error {
		return eventually.Poll(ctx, 200*time.Millisecond, func() error {
			out, err := g.guest.Do(ctx, "session")
			if err != nil || strings.Contains(out, state) {
				return eventually.Abort(err)
			}
			return fmt.Errorf("the session is %q, want %s", out, state)
		})
	}
}
