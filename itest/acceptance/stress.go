package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"pstorage/itest/acceptance/stress"
	"pstorage/itest/harness/workload"
)

const (
	// One part in warmPart of the whole runs before the first measurement, while caches fill and
	// the process reaches its size.
	warmPart     = 10
	shortestWarm = 30 * time.Second
	longestWarm  = 2 * time.Minute
)

// ordeal is what a trial does to a cluster: first a part until the process has its size, then the
// rest, which must not make it larger.
type ordeal struct {
	warm func(context.Context) error
	rest func(context.Context) (string, error)
}

// logins lets initiators log in and out in all possible ways, several at once.
func (j *runner) logins(ctx context.Context) (string, error) {
	warm := j.cycles / warmPart
	return j.storm(ctx, func(lab *stress.Lab) ordeal {
		return ordeal{func(ctx context.Context) error {
			_, err := lab.Logins(ctx, warm, j.seed)
			return err
		}, func(ctx context.Context) (string, error) {
			took, err := lab.Logins(ctx, j.cycles-warm, j.seed+stress.Visitors)
			return fmt.Sprintf("%d logins by %d at a time, of %d kinds, %.0f a second", j.cycles,
				stress.Visitors, len(stress.Kinds()), float64(j.cycles-warm)/took.Seconds()), err
		}}
	})
}

// abuse lets users write, read and verify data, while abusers abort, reset, cut connections, read
// slowly and send garbage.
func (j *runner) abuse(ctx context.Context) (string, error) {
	warm := min(max(j.abuseTime/warmPart, min(shortestWarm, j.abuseTime/2)), longestWarm)
	return j.storm(ctx, func(lab *stress.Lab) ordeal {
		a := lab.NewAbuse(j.seed)
		return ordeal{func(ctx context.Context) error {
			return a.Run(ctx, warm)
		}, func(ctx context.Context) (string, error) {
			err := a.Run(ctx, j.abuseTime-warm)
			if err == nil {
				err = a.Verify(ctx)
			}
			return a.String(), err
		}}
	})
}

// storm does the same to two clusters at once: one runs the normal program, whose memory shows
// leaks, and the other the program with the race detector.
func (j *runner) storm(ctx context.Context, begin func(*stress.Lab) ordeal) (string, error) {
	raced, err := j.buildRaced(ctx)
	if err != nil {
		return "", err
	}
	var said [2]string
	group, ctx := errgroup.WithContext(ctx)
	for i, p := range [len(said)]stress.Program{{Binary: j.binary}, {Binary: raced, Raced: true}} {
		group.Go(func() (err error) {
			said[i], err = endure(ctx, p, filepath.Join(j.dir, p.String()), begin)
			said[i] = p.String() + ": " + said[i]
			if err != nil {
				return fmt.Errorf("%v program: %w", p, err)
			}
			return nil
		})
	}
	err = group.Wait()
	return strings.Join(said[:], "\n      "), err
}

// endure starts a cluster in a process and puts it through an ordeal.
func endure(ctx context.Context, p stress.Program, dir string, begin func(*stress.Lab) ordeal) (said string, err error) {
	lab, err := stress.NewLab(ctx, p, dir)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, lab.LoggedErrors()) }()
	defer func() { err = stopUp(lab.Up, err) }()
	o := begin(lab)
	if err := o.warm(ctx); err != nil {
		return "", err
	}
	before, err := lab.Stable(ctx)
	if err != nil {
		return "", err
	}
	if said, err = o.rest(ctx); err != nil {
		return said, err
	}
	after, err := lab.AwaitSteady(ctx, before)
	return fmt.Sprintf("%s\n        before: %v\n        after:  %v", said, before, after), err
}

// buildRaced builds the program with the race detector.
func (j *runner) buildRaced(ctx context.Context) (string, error) {
	if j.raced != "" {
		return j.raced, nil
	}
	if err := workload.Need("gcc"); err != nil {
		return "", fmt.Errorf("the race detector: %w", err)
	}
	binary := filepath.Join(j.dir, "pstorage-race")
	build := exec.CommandContext(ctx, "go", "build", "-race", "-trimpath", "-o", binary, ".")
	build.Env = append(os.Environ(), "CGO_ENABLED=1")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w: %s", err, out)
	}
	return binary, nil
}
