package packages

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/recipe"
)

// maxPlannedPause is the longest that a request may take during planned work.
const maxPlannedPause = 2 * time.Second

// job is a task of an administrator on a running cluster.
type job struct {
	name string
	do   func(context.Context) error
}

// jobs lists the tasks in the order in which Jobs runs them. Each leaves three hosts in service,
// and the second disk of each host is unused at first.
func (s *Site) jobs() []job {
	return []job{
		{"add a disk with join", func(ctx context.Context) error {
			_, err := s.killAndRepeat(ctx, 2, "pstorage join --disk "+s.machines[2].disks[1])
			return err
		}},
	}
}

// Jobs installs the package, and sets up a cluster as the manual says. It then does each job while
// clients verify their data, and expects a healthy cluster after each.
func (s *Site) Jobs(ctx context.Context) (string, error) {
	steps := []step{
		{"install", func(ctx context.Context) error { return s.onAll(ctx, versioned(s.format.install, first)) }},
		{"three hosts with disks", s.initAndJoin},
		{"serve", s.serve},
		{"reboot", s.reboot},
	}
	var pauses []string
	var slow []error
	for _, j := range s.jobs() {
		steps = append(steps, step{j.name, func(ctx context.Context) error {
			pause, err := s.withLoad(ctx, func() error { return errors.Join(j.do(ctx), s.awaitHealthy(ctx)) })
			if pauses = append(pauses, fmt.Sprintf("%s %v", j.name, pause)); pause > maxPlannedPause {
				slow = append(slow, trial.TooSlow{Err: fmt.Errorf("%s: a request took %v", j.name, pause)})
			}
			return errors.Join(err, s.checkData(ctx))
		}})
	}
	if err := doAll(ctx, steps...); err != nil {
		return "", err
	}
	return "longest pauses: " + strings.Join(pauses, ", "), errors.Join(slow...)
}

var printedToken = regexp.MustCompile(`pstorage join (\S+) --disk`)

// initAndJoin follows the manual, and kills each of its three commands until it succeeds.
func (s *Site) initAndJoin(ctx context.Context) error {
	steps, err := recipe.Read("docs/get-started/three-hosts.md")
	if err != nil {
		return err
	}
	if len(steps) != 4 {
		return fmt.Errorf("the manual has %d steps, not three commands and a check", len(steps))
	}
	token := ""
	for i, m := range s.machines {
		out, err := s.killAndRepeat(ctx, i, strings.NewReplacer("TOKEN", token, "/dev/sdb", m.disks[0]).Replace(steps[i].Lines))
		if err != nil {
			return err
		}
		if found := printedToken.FindStringSubmatch(out); found != nil {
			token = found[1]
		}
	}
	return errors.Join(s.on(ctx, 1, steps[3].Lines), s.awaitHealthy(ctx), s.onAll(ctx, `
		for unit in mdsd csd targetd; do systemctl is-enabled pstorage-$unit; done
		pstorage get-attr / | grep 24h
		[ $(pstorage list-services -M | grep -c ' avail ') = 3 ]
		[ $(pstorage shaman stat --json | grep -c silent_seconds) = 3 ]`))
}

// killAndRepeat runs a command on host i. It kills the command after longer and longer times, and
// returns the output of the attempt that finishes. Any other failure is an error.
func (s *Site) killAndRepeat(ctx context.Context, i int, command string) (string, error) {
	return s.machines[i].run(ctx, `for ((ms = 50; ; ms += ms / 3)); do
			code=0; timeout --signal KILL $((ms / 1000)).$(printf %03d $((ms % 1000))) `+strings.TrimSpace(command)+` || code=$?
			[ $code = 137 ] || exit $code
		done`)
}

// awaitHealthy waits until stat reports no problem.
func (s *Site) awaitHealthy(ctx context.Context) error {
	return await(ctx, func() error { return s.on(ctx, 0, "pstorage stat --check") })
}
