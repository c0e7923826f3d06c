package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/plan"
	"pstorage/cli/provision"
	"pstorage/cli/systemd"
	"pstorage/internal/smallfile"
	"pstorage/meta/discovery"
)

// daemonTimeout is how long a daemon may take to start without systemd.
const daemonTimeout = 90 * time.Second

// daemon is one of this host's daemons. It runs as a unit, or without systemd in the background.
type daemon struct {
	env     *cmdutil.Env
	unit    string
	command string
	setting string // the variable of daemons.env with its options
	dir     string // that it locks; empty: its server does not exist yet
}

func frontEnds(env *cmdutil.Env) daemon {
	return daemon{env, systemd.FrontEnds, "targetd", "TARGETD_ARGS", filepath.Join(env.Layout().Lib, "targetd")}
}

func chunkServer(env *cmdutil.Env, dir string) daemon {
	return daemon{env, systemd.ChunkServer(dir), "csd", "CSD_ARGS", dir}
}

func (d daemon) managed(ctx context.Context) bool { return host.HasUnit(ctx, d.env, d.unit) }

func (d daemon) running() bool { return d.dir != "" && provision.Running(d.dir) }

func (d daemon) needsStart(ctx context.Context) bool {
	return !d.running() || d.managed(ctx) && !systemd.Enabled(ctx, d.unit)
}

func (d daemon) args() ([]string, error) {
	settings, err := host.Settings(d.env)
	return strings.Fields(settings.Get(d.setting)), err
}

// steps returns the step that starts the daemon, if it is missing.
func (d daemon) steps(ctx context.Context, title string) plan.Plan {
	if !d.needsStart(ctx) {
		return nil
	}
	return plan.Plan{{Title: title, Run: d.start}}
}

// start starts the daemon, now and at boot, and waits until it is ready.
func (d daemon) start(ctx context.Context, progress plan.Progress) error {
	if err := host.ClaimUnits(d.env); err != nil {
		return err
	}
	if d.managed(ctx) {
		if err := systemd.Enable(ctx, d.unit); err != nil {
			return fmt.Errorf(`%w (see "journalctl -u %s")`, err, d.unit)
		}
		return nil
	}
	if d.running() {
		return nil
	}
	log := filepath.Join(d.env.Layout().Log, d.command+".log")
	progress("systemd does not manage %s here, so it will not start at boot; its log is %s", d.command, log)
	return d.startInBackground(ctx, log)
}

// startInBackground starts the daemon in a session of its own. Its output goes to a file, because
// a pipe would break when this command ends.
func (d daemon) startInBackground(ctx context.Context, path string) error {
	program, programErr := os.Executable()
	args, argsErr := d.args()
	if err := errors.Join(programErr, argsErr, os.MkdirAll(filepath.Dir(path), 0o755)); err != nil {
		return err
	}
	log, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR|os.O_APPEND, 0o640)
	if err != nil {
		return err
	}
	defer log.Close()
	begun, err := log.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	process := exec.Command(program, slices.Concat([]string{"-c", d.env.Cluster, d.command, "-r", d.dir}, args)...)
	process.Args[0], process.Dir, process.Stdout, process.Stderr = cmdutil.ProgramName, "/", log, log
	process.Env = append(os.Environ(), "NOTIFY_SOCKET=")
	if root := d.env.Root(); root != "" {
		root, _ = filepath.Abs(root) // the daemon has another working directory
		process.Env = append(process.Env, discovery.RootVariable+"="+root)
	}
	process.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := process.Start(); err != nil {
		return err
	}
	return d.awaitReady(ctx, process, log, begun)
}

// awaitReady waits until a process has written "ready" to its log, after the offset begun.
func (d daemon) awaitReady(ctx context.Context, process *exec.Cmd, log *os.File, begun int64) error {
	var exited atomic.Bool
	go func() {
		_ = process.Wait() // the log has the reason
		exited.Store(true)
	}()
	ready, err := plan.AwaitWithin(ctx, daemonTimeout, func() (bool, error) {
		ended := exited.Load()
		text, err := io.ReadAll(io.NewSectionReader(log, begun, smallfile.DefaultLimit))
		lines := strings.Split(strings.TrimSpace(string(text)), "\n")
		if ended && d.running() { // a killed command had just started another
			return true, nil
		}
		if ended {
			return false, fmt.Errorf("%s has exited: %s", d.command, strings.Join(lines[max(len(lines)-2, 0):], " "))
		}
		return slices.Contains(lines, "ready"), err
	})
	if err == nil && !ready {
		return fmt.Errorf("%s is not ready after %v; see %s", d.command, daemonTimeout, log.Name())
	}
	return err
}

func (d daemon) stop(ctx context.Context) error { return provision.Stop(ctx, d.env, d.unit, d.dir) }
