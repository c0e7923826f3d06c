package disks

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
)

// flushBench is a server of hwflush-check, and a guest whose disk is nbdkit with a cache in front
// of a file. A power cut kills both the guest and nbdkit.
type flushBench struct {
	*runner
	server *cluster.Process
	random *rand.Rand
}

// hwflush cuts the power of a disk that writes its cache when it is flushed, and of one that only
// says so.
func (j *runner) hwflush(ctx context.Context) (said string, err error) {
	if err := trial.RunTail(ctx, trial.GuestScript, "image"); err != nil {
		return "", fmt.Errorf("guest's image: %w", err)
	}
	b := flushBench{runner: j, random: rand.New(rand.NewPCG(j.Seed, 46))}
	b.server, err = cluster.Start(ctx, "server", filepath.Join(j.Dir, "server.log"), nil,
		j.Binary, "hwflush-check", "-l", "-a", "127.0.0.1:0", "--code-file", filepath.Join(j.Dir, "code"))
	if err != nil {
		return "", err
	}
	defer b.server.Kill()
	if err := trial.RunTail(ctx, "mkfs.ext4", "-q", filepath.Join(j.Dir, "disk"), "256M"); err != nil {
		return "", err
	}
	want := "the first round"
	for cut := range j.Cuts + 1 {
		cache := "writeback"
		if cut == j.Cuts {
			cache = "unsafe"
		}
		if err := b.round(ctx, cache, want); err != nil {
			return "", fmt.Errorf("after %d cuts of an honest disk: %w", cut, err)
		}
		want = "no error"
	}
	if err := b.round(ctx, "unsafe", "cache error detected!", "exit code 6"); err != nil {
		return "", fmt.Errorf("the disk that lies: %w", err)
	}
	if log, err := os.ReadFile(b.server.Log()); err != nil || strings.Count(string(log), "cache error detected!") != 1 {
		return "", errors.Join(err, fmt.Errorf("the server has not reported one error:\n%s", log))
	}
	return fmt.Sprintf("an honest disk passed %d power cuts; one that ignores flushes was found out by the first", j.Cuts), nil
}

// round powers guest and disk on, checks what the client says of the last round, lets it write, and
// cuts the power.
func (b flushBench) round(ctx context.Context, cache string, want ...string) error {
	ctx, cancel := context.WithTimeout(ctx, trial.GuestTimeout)
	defer cancel()
	socket := filepath.Join(b.Dir, "disk.sock")
	stop, err := serveCachedDisk(ctx, socket, filepath.Join(b.Dir, "disk"), cache)
	if err != nil {
		return err
	}
	defer stop()
	guest, err := cluster.BootShell(ctx, []string{"env", "GUEST_CPUS=1"}, filepath.Dir(trial.GuestScript), filepath.Join(b.Dir, "guest"), "hwflush.sh",
		"-f", b.Binary, "-f", filepath.Join(b.Dir, "code"), "-d", "nbd+unix:///?socket="+socket+",cache.no-flush=off")
	if err != nil {
		return err
	}
	defer guest.Kill()
	out, err := guest.Do(ctx, "check 10.0.2.2:"+strings.TrimPrefix(b.server.URL("listening"), "listening at 127.0.0.1:"))
	fmt.Println("      " + strings.ReplaceAll(out, "\n", "\n      "))
	for _, part := range want {
		if err == nil && !strings.Contains(out, part) {
			err = fmt.Errorf("the client has not said %q", part)
		}
	}
	time.Sleep(3*time.Second + time.Duration(b.random.Int64N(int64(3*time.Second))))
	return err
}

// serveCachedDisk starts nbdkit, and returns the function that kills it with all that it has
// cached.
func serveCachedDisk(ctx context.Context, socket, file, cache string) (stop func(), err error) {
	ready := socket + ".pid"
	if err := errors.Join(os.RemoveAll(socket), os.RemoveAll(ready)); err != nil {
		return nil, err
	}
	disk := exec.CommandContext(ctx, "nbdkit", "--foreground", "--pidfile", ready, "--unix", socket, "--filter=cache", "file", file, "cache="+cache)
	disk.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := disk.Start(); err != nil {
		return nil, err
	}
	stop = func() {
		_ = disk.Process.Kill()
		_ = disk.Wait() // it says that it was killed
	}
	if err := eventually.Poll(ctx, eventually.Adaptive, func() error { _, err := os.Stat(ready); return err }); err != nil {
		stop()
		return nil, fmt.Errorf("nbdkit has not started: %w", err)
	}
	return stop, nil
}
