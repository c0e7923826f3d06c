package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"pstorage/admin"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/s3"
	"pstorage/itest/harness/workload"
)

// Pair is the time that pstorage and restic took for the same work.
type Pair struct{ Ours, Restic time.Duration }

// Ratio returns how many times as fast as restic pstorage was.
func (p Pair) Ratio() float64 { return float64(p.Restic) / float64(p.Ours) }

func (p Pair) String() string {
	return fmt.Sprintf("%.2f s, restic %.2f s (%.1fx)", p.Ours.Seconds(), p.Restic.Seconds(), p.Ratio())
}

// Speeds is the result of CompareWithRestic.
type Speeds struct {
	First, Restore Pair
	Extents        Pair // a backup after 1% has changed, in extents of 1 MiB
	Scattered      Pair // the same in writes of 4 KiB
	// Sustained is the mean of further rounds like Scattered, in which patches grow and blocks are
	// stored again. restic's work is the same in each round, so it is not timed again.
	Sustained Pair
	// Patched is the restore of the last backup, beside restic's restore of the first.
	Patched Pair
}

// sustainedRounds is about twice the number of rounds after which a patch reaches its limit.
const sustainedRounds = 24

// comparison runs both programs on one volume and one server.
type comparison struct {
	repository
	ctx context.Context
}

// CompareWithRestic backs up and restores a volume full of incompressible data with both programs.
// restic reads and writes the volume over NBD.
func (s *Site) CompareWithRestic(ctx context.Context, size int64, seed uint64) (speeds Speeds, _ error) {
	if err := workload.Need("restic", "qemu-img"); err != nil {
		return speeds, err
	}
	size = max(size/mib, 1) * mib
	c, uri := comparison{s.repository("speed"), ctx}, s.Cluster.NBD("v")
	random, buffer := rand.New(rand.NewPCG(seed, 0)), make([]byte, mib)
	blocks := random.Perm(int(size / mib))[:(size/mib+99)/100]
	err := steps(
		func() error { return s.createVolume(ctx, "v", size) },
		func() error { return workload.FillVolume(ctx, uri, size) },
		func() error { return c.do(ctx, "init") },
		func() error { return c.restic(nil, nil, "init") },
		func() error { return c.backUp(&speeds.First) },
		func() error { return c.restore(&speeds.Restore, size) },
		func() error { return writeBlocks(uri, blocks, random, func(int) []byte { return buffer }) },
		func() error { return c.backUp(&speeds.Extents) },
		func() error { return c.scatter(size, seed) },
		func() error { return c.backUp(&speeds.Scattered) },
		func() error { return c.sustain(&speeds.Sustained.Ours, size, seed) },
		func() error { return c.restoreOurs(&speeds.Patched.Ours) })
	speeds.Sustained.Restic, speeds.Patched.Restic = speeds.Scattered.Restic, speeds.Restore.Restic
	return speeds, err
}

// scatter overwrites 1% of the volume in random writes of 4 KiB.
func (c comparison) scatter(size int64, seed uint64) error {
	return workload.Scatter(c.site.Cluster.NBD("v"), size, int(size/100/4096), seed)
}

func (c comparison) sustain(mean *time.Duration, size int64, seed uint64) error {
	for round := range uint64(sustainedRounds) {
		var took time.Duration
		err := steps(
			func() error { return c.scatter(size, seed+1+round) },
			func() error { return c.backUpOurs(&took) })
		if err != nil {
			return err
		}
		*mean += took / sustainedRounds
	}
	return nil
}

func (c comparison) backUpOurs(took *time.Duration) error {
	return timed(took, func() error { return c.do(c.ctx, "create", "v") })
}

func (c comparison) restoreOurs(took *time.Duration) error {
	if err := timed(took, func() error { return c.do(c.ctx, "restore", "v", "--to", "ours") }); err != nil {
		return err
	}
	return c.compareAndDelete("ours")
}

func (c comparison) backUp(p *Pair) error {
	return errors.Join(c.backUpOurs(&p.Ours), timed(&p.Restic, c.resticBackup))
}

func (c comparison) restore(p *Pair, size int64) error {
	return steps(
		func() error { return c.restoreOurs(&p.Ours) },
		func() error { return c.site.createVolume(c.ctx, "restic", size) },
		func() error { return timed(&p.Restic, c.resticRestore) },
		func() error { return c.compareAndDelete("restic") })
}

func (c comparison) compareAndDelete(volume string) error {
	if err := workload.SameData(c.ctx, c.site.Cluster.NBD("v"), c.site.Cluster.NBD(volume)); err != nil {
		return err
	}
	return c.site.deleteVolume(c.ctx, volume)
}

func (c comparison) resticBackup() error {
	r, w, err := newPipe()
	if err != nil {
		return err
	}
	var source errgroup.Group
	source.Go(func() error { return errors.Join(readVolume(c.site.Cluster.NBD("v"), w), w.Close()) })
	return errors.Join(c.restic(r, nil, "backup", "--stdin"), r.Close(), source.Wait())
}

func (c comparison) resticRestore() error {
	r, w, err := newPipe()
	if err != nil {
		return err
	}
	var sink errgroup.Group
	sink.Go(func() error { return errors.Join(writeVolume(c.site.Cluster.NBD("restic"), r), r.Close()) })
	return errors.Join(c.restic(nil, w, "dump", "latest", "stdin"), w.Close(), sink.Wait())
}

// restic runs restic with its default settings.
func (c comparison) restic(stdin io.Reader, stdout io.Writer, args ...string) error {
	command := newCommand(c.ctx, "restic", args...)
	command.Env = append(c.user.Environment(c.endpoint),
		"RESTIC_REPOSITORY=s3:"+c.endpoint+"/"+c.bucket+"/restic", "RESTIC_PASSWORD_FILE="+c.passwordFile,
		"RESTIC_CACHE_DIR="+filepath.Join(c.site.dir, "restic-cache"))
	var stderr strings.Builder
	command.Stdin, command.Stdout, command.Stderr = stdin, stdout, &stderr
	if err := command.Run(); err != nil {
		return fmt.Errorf("%v: %w: %s", command, err, &stderr)
	}
	return nil
}

// timed measures work, after earlier writes have reached the disk.
func timed(took *time.Duration, work func() error) error {
	syscall.Sync()
	start := time.Now()
	err := work()
	*took = time.Since(start)
	return err
}

// sparseWrites is how many blocks PeakMemory scatters over the volume.
const sparseWrites = 500

// PeakMemory backs up, restores, checks and prunes a sparse volume, of which the first dense bytes
// and scattered blocks have data. It returns the peak resident size of each command.
func (s *Site) PeakMemory(ctx context.Context, size, dense int64, seed uint64) (peaks map[string]int64, _ error) {
	r, uri := s.repository("sparse"), s.Cluster.NBD("sparse")
	peaks = map[string]int64{}
	measure := func(args ...string) func() error {
		return func() error {
			peak, err := peakResident(r.command(ctx, args...))
			peaks[args[0]] = max(peaks[args[0]], peak)
			return err
		}
	}
	return peaks, steps(
		func() error { return s.createVolume(ctx, "sparse", size) },
		func() error { return workload.FillVolume(ctx, uri, dense) },
		func() error { return workload.Scatter(uri, size, sparseWrites, seed) },
		func() error { return r.do(ctx, "init") },
		measure("create", "sparse"),
		func() error { return workload.Scatter(uri, dense, int(dense/mib), seed) },
		measure("create", "sparse"), measure(pruneArguments...), measure("check"),
		measure("restore", "sparse", "--to", "sparse-restored"),
		func() error { return workload.SameData(ctx, uri, s.Cluster.NBD("sparse-restored")) })
}

func peakResident(command *exec.Cmd) (int64, error) {
	// Linux starts a child's peak at its parent's, so this process resets its own first.
	debug.FreeOSMemory()
	if err := os.WriteFile("/proc/self/clear_refs", []byte("5"), 0); err != nil {
		return 0, err
	}
	if _, err := output(command); err != nil {
		return 0, err
	}
	return command.ProcessState.SysUsage().(*syscall.Rusage).Maxrss << 10, nil
}

// CountRequests backs up a volume repeatedly, with one changed block each time, and returns the
// number of requests of the backups with the given ascending numbers. These run as commands. The
// others run in this process, which saves deriving the key for each.
func (s *Site) CountRequests(ctx context.Context, seed uint64, numbers ...int) (counts []int, _ error) {
	l := &lab{repository: s.repository("requests"), ctx: ctx, proxy: s3.NewProxy(s.Server.Forward()),
		volume: "requests", random: rand.New(rand.NewPCG(seed, 0)), data: make([]byte, 16*mib)}
	var stop func()
	l.endpoint, stop = l.proxy.Listen()
	defer stop()
	if err := l.prepare(); err != nil {
		return nil, err
	}
	location := l.user.Location(s.Server.Endpoint, l.url())
	r, err := admin.OpenRepository(ctx, admin.RepositoryOptions{Location: location, Password: []byte(password)})
	if err != nil {
		return nil, err
	}
	client := admin.New(admin.Config{Root: s.Cluster.Dir, Cluster: cluster.Name})
	defer client.Close()
	for n := 2; n <= slices.Max(numbers) && err == nil; n++ {
		l.proxy.Inject(nil)
		if err = l.changing(0)(); err == nil && slices.Contains(numbers, n) {
			err = l.backUp()
			counts = append(counts, len(l.proxy.Requests()))
		} else if err == nil {
			_, err = client.CreateBackups(ctx, r, []string{l.volume}, admin.CreateBackupOptions{})
		}
	}
	if err != nil {
		return nil, err
	}
	return counts, l.verify()
}
