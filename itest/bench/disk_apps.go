package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"pstorage/internal/retry"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/workload"
	"pstorage/meta/metapb"
)

// The applications that a job can run instead of fio.
const (
	unpackApp  = "mkfs and tar"
	pgbenchApp = "pgbench"
)

const (
	pgbenchScale   = "10"
	pgbenchClients = "8"
)

// missing returns an error if this machine cannot run a job.
func (j job) missing(ctx context.Context, c config) error {
	if j.frontEnd == iscsiFrontEnd {
		_, err := compile(ctx, c, loadSource, "-liscsi")
		return err
	}
	if j.app == "" {
		return workload.Need("fio")
	}
	if _, err := os.Stat("/dev/loop-control"); err != nil || os.Geteuid() != 0 {
		return errors.New("it needs root and loop devices")
	}
	if j.app == pgbenchApp {
		return workload.Need("nbdfuse", "losetup", "mkfs.ext4", "setpriv", postgresProgram("postgres"))
	}
	return workload.Need("nbdfuse", "losetup", "mkfs.ext4", "go", "tar")
}

// execute runs a program and returns its output.
func execute(ctx context.Context, line ...string) (string, error) {
	out, err := exec.CommandContext(ctx, line[0], line[1:]...).CombinedOutput()
	text := strings.TrimSpace(string(out))
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", strings.Join(line, " "), err, text)
	}
	return text, nil
}

// executeAll runs programs in order until one fails.
func executeAll(ctx context.Context, lines ...[]string) error {
	for _, line := range lines {
		if _, err := execute(ctx, line...); err != nil {
			return err
		}
	}
	return nil
}

// finish runs a program that cleans up, even after an interrupt, and adds its error to *err.
func finish(err *error, line ...string) {
	*err = errors.Join(*err, executeAll(context.Background(), line))
}

// withDevice attaches a volume as a loop device over nbdfuse, which needs no NBD driver in the
// kernel.
func (s *site) withDevice(ctx context.Context, v volume, use func(device string) error) (err error) {
	dir, err := os.MkdirTemp(s.dir, "fuse")
	if err != nil {
		return err
	}
	server := exec.Command("nbdfuse", "--connections=1", dir, s.uri(v))
	var log strings.Builder
	server.Stderr = &log
	server.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL} // It must outlast an interrupt.
	if err := server.Start(); err != nil {
		return err
	}
	defer func() {
		_, _ = server.Process.Signal(syscall.SIGTERM), server.Wait() // It unmounts itself, and reports the signal.
		if err != nil {
			err = fmt.Errorf("%w\n%s", err, log.String())
		}
	}()
	file := filepath.Join(dir, "nbd")
	if err := eventually.Within(ctx, 30*time.Second, 20*time.Millisecond, func(context.Context) error { _, err := os.Stat(file); return err }); err != nil {
		return err
	}
	device, err := execute(ctx, "losetup", "--find", "--show", "--direct-io=on", "--sector-size=4096", file)
	if err != nil {
		return err
	}
	defer finish(&err, "losetup", "--detach", device)
	return use(device)
}

// withMount mounts a device outside of the site's directory, which only its owner can enter.
func withMount(ctx context.Context, device string, use func(dir string) error) (err error) {
	dir, err := os.MkdirTemp("", "pstorage-bench-mount-")
	if err != nil {
		return err
	}
	defer os.Remove(dir)
	if _, err := execute(ctx, "mount", device, dir); err != nil {
		return err
	}
	defer finish(&err, "umount", dir)
	return use(dir)
}

// mkfs creates a file system that leaves no initialization to the background.
func mkfs(ctx context.Context, device string) error {
	return executeAll(ctx, []string{"mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0", device})
}

// sourceArchive returns an archive of Go's source tree and its number of entries.
func sourceArchive(ctx context.Context, c config) (path string, entries int64, err error) {
	path = filepath.Join(c.dir, "source.tar")
	if _, err := os.Stat(path); err != nil {
		root, err := execute(ctx, "go", "env", "GOROOT")
		if err == nil {
			_, err = execute(ctx, "tar", "-cf", path, "-C", filepath.Join(root, "src"), ".")
		}
		if err := errors.Join(err, withFile(path, (*os.File).Sync)); err != nil {
			return "", 0, err
		}
	}
	list, err := execute(ctx, "tar", "-tf", path)
	return path, int64(strings.Count(list, "\n") + 1), err
}

// runUnpack times mkfs, the unpacking of a source tree, and the unmount that flushes it.
func (s *site) runUnpack(ctx context.Context, c config, v volume) (w work, err error) {
	archive, entries, err := sourceArchive(ctx, c)
	if err != nil {
		return w, err
	}
	err = s.withDevice(ctx, v, func(device string) error {
		began := time.Now()
		if err := mkfs(ctx, device); err != nil {
			return err
		}
		err := withMount(ctx, device, func(dir string) error { return executeAll(ctx, []string{"tar", "-xf", archive, "-C", dir}) })
		w = work{requests: entries, runtime: time.Since(began)}
		return err
	})
	return w, err
}

// postgresProgram returns the path of a program, which Debian keeps out of PATH.
func postgresProgram(name string) string {
	if found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/" + name); len(found) > 0 {
		return found[len(found)-1]
	}
	return name
}

// database is the directory with PostgreSQL's data, log and socket.
type database string

func (d database) command(program string, args ...string) []string {
	return slices.Concat([]string{"setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", "env", "-i", "--chdir=" + string(d),
		"PGHOST=" + string(d), "PGDATA=" + filepath.Join(string(d), "data"), postgresProgram(program)}, args)
}

// pgbench starts the server, runs pgbench, and stops the server.
func (d database) pgbench(ctx context.Context, args ...string) (err error) {
	defer finish(&err, d.command("pg_ctl", "stop", "--mode=fast")...)
	return executeAll(ctx, d.command("pg_ctl", "start", "--log=log", "-o", "-c listen_addresses= -k "+string(d)), d.command("pgbench", args...))
}

// createDatabase puts a file system with pgbench's tables on a volume.
func (s *site) createDatabase(ctx context.Context, v volume) error {
	return s.withDevice(ctx, v, func(device string) error {
		if err := mkfs(ctx, device); err != nil {
			return err
		}
		return withMount(ctx, device, func(dir string) error {
			err := executeAll(ctx, []string{"chown", "postgres", dir}, database(dir).command("initdb", "--no-sync"))
			if err == nil {
				err = database(dir).pgbench(ctx, "--initialize", "--quiet", "--scale="+pgbenchScale)
			}
			return err
		})
	})
}

// runPgbench runs pgbench's default transactions, for whole seconds.
func (s *site) runPgbench(ctx context.Context, j job, duration time.Duration) (w work, err error) {
	duration = max(duration.Round(time.Second), time.Second)
	if j.rotating {
		ended := make(chan struct{})
		var rotation errgroup.Group
		rotation.Go(func() error { return s.rotateSnapshots(ctx, j.volume, ended) })
		defer func() {
			close(ended)
			err = errors.Join(err, rotation.Wait())
		}()
	}
	err = s.withDevice(ctx, j.volume, func(device string) error {
		return withMount(ctx, device, func(dir string) error {
			err := database(dir).pgbench(ctx, "--no-vacuum", "--client="+pgbenchClients, fmt.Sprint("--time=", duration.Seconds()), "--log")
			if err != nil {
				return err
			}
			latencies, err := takeLatencies(dir)
			w = work{requests: int64(len(latencies)), runtime: duration, p99: percentile(latencies, 99)}
			return err
		})
	})
	return w, err
}

// snapshotInterval stands for the hour of a schedule.
const snapshotInterval = 2 * time.Second

// rotateSnapshots does what a schedule does that keeps one snapshot. It leaves none at the end.
func (s *site) rotateSnapshots(ctx context.Context, v volume, ended <-chan struct{}) (err error) {
	for n, running := 0, true; running && err == nil; n++ {
		if running = n == 0 || retry.Wait(ended, snapshotInterval); running {
			_, err = s.cluster.Run(ctx, "snapshot", "create", v.name(), "--name", fmt.Sprint("s", n))
		}
		if n > 0 && err == nil {
			_, err = s.cluster.Run(ctx, "snapshot", "delete", fmt.Sprint(v.name(), "@s", n-1), "--yes")
		}
	}
	if err != nil {
		return err
	}
	return s.cluster.AwaitFile(ctx, "/"+v.name(), settleTimeout, func(f *metapb.FileInfo) bool { return len(f.Layers) == 1 })
}

// takeLatencies reads and removes pgbench's log of transactions.
func takeLatencies(dir string) (latencies []time.Duration, err error) {
	logs, _ := filepath.Glob(filepath.Join(dir, "pgbench_log.*"))
	if len(logs) != 1 {
		return nil, fmt.Errorf("pgbench has written %d logs instead of one", len(logs))
	}
	text, err := os.ReadFile(logs[0])
	for line := range strings.Lines(string(text)) {
		var client, transaction, micros int64
		if _, err := fmt.Sscan(line, &client, &transaction, &micros); err != nil {
			return nil, fmt.Errorf("pgbench has logged %q: %w", line, err)
		}
		latencies = append(latencies, time.Duration(micros)*time.Microsecond)
	}
	return latencies, errors.Join(err, os.Remove(logs[0]))
}
