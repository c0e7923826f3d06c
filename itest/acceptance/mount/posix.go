package mount

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"pstorage/internal/retry"
	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/mounts"
	"pstorage/itest/harness/workload"
)

const (
	fsxOperations       = 1000 // of each fsx in a round
	fsstressOperations  = 150  // of each of its processes in a round
	fsstressProcesses   = 3
	scriptsInRound      = 8 // of pjdfstest
	longestRound        = 10 * time.Minute
	latestKill          = time.Second // after the beginning of a round
	wholeAgainAfterKill = 2 * time.Minute
)

// fsxRuns are the ways in which fsx runs in each round, by the name of its file.
var fsxRuns = map[string][]string{
	"small":  {"-l", "60000", "-o", "9000", "-c", "20"},              // stays with the metadata
	"mapped": {"-l", "1000000", "-c", "100", "-e", "1"},              // becomes a volume
	"large":  {"-l", "10000000", "-o", "200000", "-c", "300"},        // has several chunks
	"direct": strings.Fields("-l 2000000 -A -Z -R -W -r 512 -w 512"), // as QEMU does
}

// posixTrial is one run of the trial mount-posix.
type posixTrial struct {
	c      *cluster.Cluster
	host   *mounts.Host
	suite  *pjdfstest
	random *rand.Rand

	rounds, compared int
}

// mountPOSIX runs fsx, fsstress and pjdfstest on a mount, in rounds. In each, a chunk server is
// killed, and all files are then compared with what NBD shows.
func (j *runner) mountPOSIX(ctx context.Context) (said string, err error) {
	if err := workload.Need("fsx", "fsstress"); errors.Is(err, workload.ErrTool) {
		return "", errors.New("fsx and fsstress must be in PATH: they are built from xfstests, in its folder ltp")
	}
	t := &posixTrial{random: rand.New(rand.NewPCG(j.Seed, 0))}
	if t.suite, err = newPjdfstest(j.Mount.Pjdfstest, filepath.Join(j.Dir, "pjdfstest")); err != nil {
		return "", err
	}
	if t.c, err = cluster.New(ctx, j.Binary, j.Dir, cluster.Options{Servers: 4}); err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, t.c.Stop()) }()
	if _, err := t.c.Run(ctx, "set-attr", "/", "chunk-size=4M"); err != nil {
		return "", err
	}
	if t.host, err = mounts.NewHost(ctx, t.c, "host1"); err != nil {
		return "", err
	}
	err = errors.Join(t.run(ctx, j.Mount), t.host.Close())
	return fmt.Sprintf("%d rounds, with a chunk server killed in each; fsx: %d operations; fsstress: %d; pjdfstest: %v; %d files are the same over NBD",
		t.rounds, t.rounds*len(fsxRuns)*fsxOperations, t.rounds*fsstressProcesses*fsstressOperations, t.suite, t.compared), err
}

// run runs rounds until the time is over, and pjdfstest has run as a whole.
func (t *posixTrial) run(ctx context.Context, f trial.MountFlags) error {
	began, before := time.Now(), t.processorTime()
	for time.Since(began) < f.Time || !t.suite.complete() {
		t.rounds++
		if err := t.round(ctx, "round"+strconv.Itoa(t.rounds)); err != nil {
			return fmt.Errorf("round %d: %w", t.rounds, err)
		}
		if f.Cores > 0 {
			due := time.Duration(float64(t.processorTime()-before) / f.Cores)
			if err := retry.Sleep(ctx, due-time.Since(began)); err != nil {
				return err
			}
		}
	}
	return nil
}

// processorTime returns what the trial's processes have used: those that have ended, and those that
// run.
func (t *posixTrial) processorTime() (sum time.Duration) {
	for _, who := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
		var u syscall.Rusage
		if syscall.Getrusage(who, &u) == nil {
			sum += time.Duration(u.Utime.Nano() + u.Stime.Nano())
		}
	}
	for _, p := range append(t.c.Processes(), t.host.Server) {
		if u, err := p.Usage(); err == nil {
			sum += u.CPU
		}
	}
	return sum
}

// round runs all programs side by side in a new folder, compares its files, and removes it.
func (t *posixTrial) round(ctx context.Context, folder string) error {
	stuck := time.AfterFunc(longestRound, func() { _ = t.host.Abort() })
	defer stuck.Stop()
	if err := os.Mkdir(t.host.File(folder), 0o755); err != nil {
		return err
	}
	var group errgroup.Group
	for name, options := range fsxRuns {
		line := append([]string{"fsx", "-q", "-N", strconv.Itoa(fsxOperations), "-S", t.seed(), "-P", t.c.Dir}, options...)
		group.Go(func() error { return t.do(ctx, folder, append(line, name)...) })
	}
	seed, victim, delay := t.seed(), t.random.IntN(len(t.c.CS)), time.Duration(t.random.Int64N(int64(latestKill)))
	group.Go(func() error { return t.fsstress(ctx, folder, seed) })
	group.Go(func() error { return t.suite.run(ctx, t.host, scriptsInRound) })
	group.Go(func() error { return t.kill(ctx, victim, delay) })
	if err := group.Wait(); err != nil {
		return err
	}
	if err := t.c.WaitWhole(ctx, wholeAgainAfterKill); err != nil {
		return err
	}
	compared, err := compareOverNBD(t.c, t.host, folder)
	if t.compared += compared; err != nil {
		return err
	}
	return t.do(ctx, "", "rm", "-r", folder)
}

func (t *posixTrial) seed() string { return strconv.Itoa(1 + t.random.IntN(1<<30)) }

// do runs a program in a folder of the mount.
func (t *posixTrial) do(ctx context.Context, folder string, line ...string) error {
	out, err := t.host.Command(ctx, folder, line...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(line, " "), err, out[:min(len(out), 1000)])
	}
	return nil
}

// breakdowns are errors that no operation of fsstress may get. It goes on after any error.
var breakdowns = []syscall.Errno{syscall.EIO, syscall.EINTR, syscall.EBUSY, syscall.ESTALE, syscall.ETIMEDOUT, syscall.ENOTCONN}

// fsstress runs the program, and looks for breakdowns in its log, where the line of an operation
// ends with its error's number. It leaves out sync(2), which concerns all file systems of the
// machine.
func (t *posixTrial) fsstress(ctx context.Context, folder, seed string) error {
	out, err := t.host.Command(ctx, folder, "fsstress", "-v", "-d", ".", "-s", seed, "-f", "sync=0",
		"-p", strconv.Itoa(fsstressProcesses), "-n", strconv.Itoa(fsstressOperations)).CombinedOutput()
	err = errors.Join(err, os.WriteFile(filepath.Join(t.c.Dir, "fsstress.log"), out, 0o644))
	for line := range strings.Lines(string(out)) {
		for _, number := range breakdowns {
			if strings.HasSuffix(line, fmt.Sprintf(" %d\n", number)) {
				err = errors.Join(err, fmt.Errorf("%s (%w)", strings.TrimSpace(line), number))
			}
		}
	}
	if err != nil {
		return fmt.Errorf("fsstress -s %s: %w", seed, err)
	}
	return nil
}

// kill kills a chunk server after a while, and starts it again after as long.
func (t *posixTrial) kill(ctx context.Context, server int, delay time.Duration) error {
	if err := retry.Sleep(ctx, delay); err != nil {
		return err
	}
	t.c.CS[server].Kill()
	return errors.Join(retry.Sleep(ctx, delay), t.c.StartCS(ctx, server))
}
