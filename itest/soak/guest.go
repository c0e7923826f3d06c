package main

import (
	"bufio"
	"context"
	"embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"
)

// maxPause is the time after which the disk driver of a Linux guest times out.
const maxPause = 30 * time.Second

//go:embed workloads
var workloads embed.FS

// guest runs a workload on a volume. The workload commits transactions numbered 1, 2, and so on.
type guest struct {
	volume    string
	script    string // defines the functions that workloads/common.sh describes
	host      *host
	device    *device
	snapshots []snapshot // oldest first

	process *exec.Cmd
	ended   chan error

	committed    atomic.Int64 // the ledger: the last transaction that the workload has reported
	longestPause atomic.Int64 // between two transactions, in nanoseconds
}

func newGuest(workload string, h *host) (*guest, error) {
	common, commonErr := workloads.ReadFile("workloads/common.sh")
	script, err := workloads.ReadFile("workloads/" + workload + ".sh")
	return &guest{volume: workload, script: string(common) + string(script), host: h}, errors.Join(commonErr, err)
}

// copyIn returns a stopped guest for a copy of the volume, which must have a given transaction.
func (g *guest) copyIn(volume string, h *host, committed int64) *guest {
	c := &guest{volume: volume, script: g.script, host: h}
	c.committed.Store(committed)
	return c
}

// command returns a call of the workload's script. Killing it kills all that it has started.
func (g *guest) command(ctx context.Context, call string) *exec.Cmd {
	command := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", g.script+call)
	command.Dir = g.device.dir
	command.Env = append(os.Environ(), "LC_ALL=C", "DISK="+g.device.file(), "MNT="+g.device.mountPoint())
	command.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWIPC}
	return command
}

// call returns an action that calls the workload's script.
func (g *guest) call(call string) action {
	return func(ctx context.Context) error {
		if _, err := output(g.command(ctx, call)); err != nil {
			return fmt.Errorf("%s on %s: %s: %w", g.volume, g.host.name, call, err)
		}
		return nil
	}
}

func (g *guest) connect(ctx context.Context) (err error) {
	if g.host.external == "" {
		err = g.host.command("attach", g.volume)(ctx)
	}
	if err == nil {
		g.device, err = connect(ctx, g.host, g.volume)
	}
	return err
}

func (g *guest) disconnect(ctx context.Context) error { return g.device.disconnect(ctx) }

// install creates the volume and starts the guest.
func (g *guest) install(ctx context.Context) error {
	return sequence(ctx, g.host.command("create", g.volume, "-s", "384M"), g.setUp)
}

// setUp formats the volume and starts the guest.
func (g *guest) setUp(ctx context.Context) error {
	return sequence(ctx, g.connect, g.call("format; mount_disk; create; sync -f $MNT"), g.start)
}

// boot checks the volume and starts the guest. Nothing of the volume is cached from an earlier run.
func (g *guest) boot(ctx context.Context) error {
	return sequence(ctx, g.connect, g.check, g.call("mount_disk"), g.start)
}

// inspect checks the volume of a stopped guest.
func (g *guest) inspect(ctx context.Context) error {
	return sequence(ctx, g.connect, g.check, g.disconnect)
}

// check verifies the workload's data and its file system, and compares the data with the ledger.
func (g *guest) check(ctx context.Context) error {
	out, err := output(g.command(ctx, "mount_disk; verify; umount $MNT; check_filesystem >&2"))
	if err != nil {
		return fmt.Errorf("%s fails its check on %s: %w", g.volume, g.host.name, err)
	}
	found, err := strconv.ParseInt(out, 10, 64)
	if want := g.committed.Swap(found); err != nil || found < want {
		return fmt.Errorf("%s on %s has %q transactions, but %d were committed", g.volume, g.host.name, out, want)
	}
	return nil
}

// start runs the workload until stop or crash.
func (g *guest) start(ctx context.Context) error {
	process := g.command(context.WithoutCancel(ctx), fmt.Sprint("run ", g.committed.Load()+1))
	log, err := os.OpenFile(g.host.site.logs+"/"+g.volume+".log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	process.Stderr = log
	out, err := process.StdoutPipe()
	if err == nil {
		err = process.Start()
	}
	if err != nil {
		return err
	}
	g.process, g.ended = process, make(chan error, 1)
	go func() {
		g.keepLedger(bufio.NewScanner(out))
		g.ended <- process.Wait()
	}()
	return g.awaitProgress(ctx)
}

func (g *guest) keepLedger(lines *bufio.Scanner) {
	for last := time.Now(); lines.Scan(); last = time.Now() {
		if n, err := strconv.ParseInt(lines.Text(), 10, 64); err == nil {
			g.longestPause.Store(max(g.longestPause.Load(), int64(time.Since(last))))
			g.committed.Store(n)
		}
	}
}

// awaitProgress waits for a few transactions. It fails if the guest has ever paused for too long.
func (g *guest) awaitProgress(ctx context.Context) error {
	goal := g.committed.Load() + 3
	err := await(ctx, maxPause, func() error {
		if n := g.committed.Load(); n < goal {
			return fmt.Errorf("%s on %s is stuck at transaction %d (exited: %v); see %[1]s.log", g.volume, g.host.name, n, len(g.ended) > 0)
		}
		return nil
	})
	if pause := time.Duration(g.longestPause.Load()); err == nil && pause > maxPause {
		err = fmt.Errorf("%s has paused for %v, the limit is %v", g.volume, pause, maxPause)
	}
	return err
}

// stop kills the workload, and unmounts and closes its volume.
func (g *guest) stop(ctx context.Context) error {
	_ = g.process.Process.Kill() // after a crash, it may have exited
	<-g.ended
	return sequence(ctx, g.call("umount $MNT"), g.disconnect)
}

// crash ends the guest as a power failure would.
func (g *guest) crash(ctx context.Context) error {
	if err := g.device.kill(); err != nil {
		return err
	}
	return g.stop(ctx)
}
