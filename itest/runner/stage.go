package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"pstorage/itest/harness/effort"
	"pstorage/itest/harness/releases"
	"pstorage/itest/harness/scratch"
)

const (
	// jobTimeout and shortTimeout only end tests that hang.
	jobTimeout   = 30 * time.Minute
	shortTimeout = 10 * time.Minute
	// maxJobs bounds the memory and the scratch space that a stage needs on a large machine.
	maxJobs = 8
)

// A job is one run of a test program.
type job struct {
	testPackage
	only string   // the test that has this process to itself; empty: the package has it
	run  []string // the tests and subtests to run; empty: all
	skip []string // those among them to leave out
}

func (j job) String() string { return strings.TrimSpace(j.dir + " " + j.only) }

// jobs returns the work of a stage. Large packages come first, so that none runs alone at the end.
func (s stage) jobs(packages []testPackage) (jobs []job) {
	for _, p := range packages {
		switch {
		case !s.packages(p.dir):
		case s.tests == nil:
			jobs = append(jobs, job{testPackage: p})
		default:
			for _, name := range p.tests {
				if s.tests(name) {
					jobs = append(jobs, job{testPackage: p, only: name})
				}
			}
		}
	}
	slices.SortStableFunc(jobs, func(a, b job) int { return cmp.Compare(len(b.tests), len(a.tests)) })
	return jobs
}

// plan returns the jobs of a stage that this run has to do.
func (r *runner) plan(ctx context.Context, s stage) (jobs []job, _ error) {
	packages, err := s.build.list(ctx)
	if err != nil {
		return nil, err
	}
	if err := checkNames(releases.Differences(s.version), packages); err != nil {
		return nil, err
	}
	var selected selection
	if s.selection != nil {
		if selected, err = s.selection(r); err != nil {
			return nil, err
		}
	}
	for _, j := range s.jobs(packages) {
		log, _ := os.ReadFile(j.logFile(s.name)) // only a resumed run has one
		j, some := s.narrow(j, selected, completed(string(log)))
		if some && r.packages.MatchString(j.dir) {
			jobs = append(jobs, j)
		}
	}
	return jobs, nil
}

func (r *runner) runStage(ctx context.Context, s stage) error {
	start := time.Now()
	if s.version != "" {
		defer os.RemoveAll(s.build.source)
		if err := s.checkOut(); err != nil {
			return err
		}
	}
	jobs, err := r.plan(ctx, s)
	if err != nil || len(jobs) == 0 {
		return err
	}
	fmt.Printf("== %s: compiling\n", s.name)
	env, err := s.prepare(ctx, jobs)
	if err != nil {
		return err
	}
	dir, err := scratch.New(s.short)
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if s.onlyGo {
		path, err := linkGo(dir)
		if err != nil {
			return err
		}
		env = append(env, "PATH="+path)
	}
	fmt.Printf("== %s: compiled in %v, testing in %s\n", s.name, since(start), dir)
	times, began := timings{}, time.Now()
	total, err := r.runJobs(ctx, s, jobs, append(env, "TMPDIR="+dir, "GOTMPDIR="), times)
	times.print(os.Stdout, s, time.Since(began))
	fmt.Printf("== %s: %v in %v\n", s.name, total, since(start))
	r.total.add(total)
	return err
}

// linkGo creates a subdirectory whose only program is go, and returns its path.
func linkGo(parent string) (string, error) {
	program, err := exec.LookPath("go")
	if err != nil {
		return "", err
	}
	dir := filepath.Join(parent, "bin")
	return dir, errors.Join(os.Mkdir(dir, 0o755), os.Symlink(program, filepath.Join(dir, "go")))
}

func logDir(stage string) string { return filepath.Join(cacheDir, "logs", stage) }

func (j job) logFile(stage string) string {
	return filepath.Join(logDir(stage), strings.NewReplacer("/", "-", " ", "-").Replace(j.String())+".log")
}

// prepare compiles what the jobs need, and returns their environment.
func (s stage) prepare(ctx context.Context, jobs []job) ([]string, error) {
	if err := errors.Join(os.MkdirAll(logDir(s.name), 0o755), s.build.compile(ctx, jobs)); err != nil {
		return nil, err
	}
	// Property tests get a fixed seed, and the race detector does not sleep for a second at exit.
	env := slices.Concat([]string{"RAPID_SEED=1", "GORACE=atexit_sleep_ms=0"}, s.env, os.Environ())
	if s.slow {
		env = append(env, effort.SlowVariable+"=1")
	}
	if s.product == nil {
		return slices.Concat(lazyCollector, env), nil
	}
	native := *s.product
	if s.product.emulator != "" {
		native = shippedBuild
	}
	program, err := native.compileProduct(ctx)
	if s.product.emulator != "" && err == nil {
		env = append(env, "PSTORAGE_TEST_NATIVE_PROGRAM="+program)
		program, err = s.product.emulateProduct(ctx)
	}
	if s.version != "" {
		env = append(env, installing(program))
	}
	// A test that builds a release then finds the dependencies in the cache.
	return append(env, "PSTORAGE_TEST_PROGRAM="+program, native.goFlags()), err
}

// runJobs runs one job per processor at a time, and prints each result.
func (r *runner) runJobs(ctx context.Context, s stage, jobs []job, env []string, times timings) (total counts, _ error) {
	var (
		group  errgroup.Group
		mu     sync.Mutex
		done   int
		failed []string
	)
	group.SetLimit(min(runtime.GOMAXPROCS(0), maxJobs))
	for _, j := range jobs {
		group.Go(func() error {
			result, err := s.runJob(ctx, j, env)
			if err != nil {
				return err
			}
			if r.strict && !s.short {
				result.failAvoidableSkips()
			}
			result.allow(j.dir, releases.Differences(s.version))
			mu.Lock()
			defer mu.Unlock()
			done++
			result.print(os.Stdout, fmt.Sprintf("%3d/%d  %v", done, len(jobs), j), !s.short)
			total.add(result.counts())
			times.add(j.dir, result)
			if result.counts().failed > 0 {
				failed = append(failed, j.String())
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil || len(failed) == 0 {
		return total, err
	}
	return total, fmt.Errorf("tests failed in %s; the logs are in %s", strings.Join(failed, ", "), logDir(s.name))
}

// runJob returns an error only if it cannot tell how the tests ended.
func (s stage) runJob(ctx context.Context, j job, env []string) (result, error) {
	log, err := os.OpenFile(j.logFile(s.name), os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return result{}, err
	}
	defer log.Close()
	resumedAt, err := log.Seek(0, io.SeekEnd)
	if err != nil {
		return result{}, err
	}
	timeout := jobTimeout
	if s.short && !s.slow {
		timeout = shortTimeout
	}
	args := []string{"-test.v=test2json", "-test.paniconexit0", "-test.count=1", fmt.Sprint("-test.timeout=", timeout), fmt.Sprint("-test.short=", s.short)}
	args = append(args, "-test.run="+pattern(j.run), "-test.skip="+pattern(j.skip))
	command := s.build.command(ctx, j.program, append(args, s.flags...)...)
	// Unlike a pipe, a file does not make us wait for processes that a crashed test leaves behind.
	command.Dir, command.Env, command.Stdout, command.Stderr = filepath.Join(s.build.source, j.dir), env, log, log
	start := time.Now()
	exit := command.Run()
	output, err := os.ReadFile(log.Name())
	if err != nil {
		return result{}, err
	}
	return result{parseOutput(string(output[resumedAt:]), exit), since(start)}, ctx.Err()
}
