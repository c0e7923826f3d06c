package stress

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

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/workload"
)

type runner struct{ *trial.Env }

// Trials returns the acceptance tests of this package.
func Trials(env *trial.Env) []trial.Trial {
	j := &runner{env}
	return []trial.Trial{
		{Name: "logins", Run: j.logins},
		{Name: "abuse", Run: j.abuse},
	}
}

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
	warm := j.Cycles / warmPart
	return j.storm(ctx, func(lab *Lab) ordeal {
		return ordeal{func(ctx context.Context) error {
			_, err := lab.Logins(ctx, warm, j.Seed)
			return err
		}, func(ctx context.Context) (string, error) {
			took, err := lab.Logins(ctx, j.Cycles-warm, j.Seed+Visitors)
			return fmt.Sprintf("%d logins by %d at a time, of %d kinds, %.0f a second", j.Cycles,
				Visitors, len(Kinds()), float64(j.Cycles-warm)/took.Seconds()), err
		}}
	})
}

// abuse lets users write, read and verify data, while abusers abort, reset, cut connections, read
// slowly and send garbage.
func (j *runner) abuse(ctx context.Context) (string, error) {
	warm := min(max(j.AbuseTime/warmPart, min(shortestWarm, j.AbuseTime/2)), longestWarm)
	return j.storm(ctx, func(lab *Lab) ordeal {
		a := lab.NewAbuse(j.Seed)
		return ordeal{func(ctx context.Context) error {
			return a.Run(ctx, warm)
		}, func(ctx context.Context) (string, error) {
			err := a.Run(ctx, j.AbuseTime-warm)
			if err == nil {
				err = a.Verify(ctx)
			}
			return a.String(), err
		}}
	})
}

// storm does the same to two clusters at once: one runs the normal program, whose memory shows
// leaks, and the other the program with the race detector.
func (j *runner) storm(ctx context.Context, begin func(*Lab) ordeal) (string, error) {
	raced, err := j.buildRaced(ctx)
	if err != nil {
		return "", err
	}
	var said [2]string
	group, ctx := errgroup.WithContext(ctx)
	for i, p := range [len(said)]Program{{Binary: j.Binary}, {Binary: raced, Raced: true}} {
		group.Go(func() (err error) {
			said[i], err = endure(ctx, p, filepath.Join(j.Dir, p.String()), begin)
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
func endure(ctx context.Context, p Program, dir string, begin func(*Lab) ordeal) (said string, err error) {
	lab, err := NewLab(ctx, p, dir)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, lab.LoggedErrors()) }()
	defer func() { err = trial.StopUp(lab.Up, err) }()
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
	if j.Raced != "" {
		return j.Raced, nil
	}
	if err := workload.Need("gcc"); err != nil {
		return "", fmt.Errorf("the race detector: %w", err)
	}
	binary := filepath.Join(j.Dir, "pstorage-race")
	build := exec.CommandContext(ctx, "go", "build", "-race", "-trimpath", "-o", binary, ".")
	build.Env = append(os.Environ(), "CGO_ENABLED=1")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w: %s", err, out)
	}
	return binary, nil
}
