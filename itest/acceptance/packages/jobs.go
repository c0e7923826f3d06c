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

// jobs lists the tasks in the order in which Jobs runs them. The second disk of each host is unused
// at first.
func (s *Site) jobs() []job {
	return []job{
		{"maintenance", s.service},
		{"replace a disk", s.replaceDisk},
		{"add and remove a disk", s.addAndRemoveDisk},
		{"add a host", s.addHost},
		{"retire a host", s.retireHost},
	}
}

func (s *Site) service(ctx context.Context) error {
	admin, m := s.machines[0], s.machines[2]
	if err := admin.killAndRepeat(ctx, "pstorage host maintenance host3 on"); err != nil {
		return err
	}
	if err := errors.Join(m.powerOff(), s.on(ctx, 0, "pstorage host list | grep 'host3 .*maintenance'"), m.powerOn(ctx)); err != nil {
		return err
	}
	return admin.killAndRepeat(ctx, "pstorage host maintenance host3 off")
}

func (s *Site) replaceDisk(ctx context.Context) error {
	m := s.machines[2]
	id, err := m.lastDisk(ctx)
	if err != nil {
		return err
	}
	return errors.Join(m.killAndRepeat(ctx, "pstorage disk replace -y "+id+" "+m.disks[1]), m.hasDisks(ctx, 1))
}

func (s *Site) addAndRemoveDisk(ctx context.Context) error {
	m := s.machines[1]
	if err := errors.Join(m.killAndRepeat(ctx, "pstorage disk add "+m.disks[1]), m.hasDisks(ctx, 2), s.awaitHealthy(ctx)); err != nil {
		return err
	}
	id, err := m.lastDisk(ctx)
	if err != nil {
		return err
	}
	return errors.Join(m.killAndRepeat(ctx, "pstorage disk remove -y "+id), m.hasDisks(ctx, 1))
}

func (s *Site) addHost(ctx context.Context) error {
	if _, err := s.spare.run(ctx, versioned(s.format.install, first)); err != nil {
		return err
	}
	out, err := s.machines[0].run(ctx, "pstorage make-token --host")
	found := printedToken.FindStringSubmatch(out)
	if err != nil || found == nil {
		return errors.Join(err, fmt.Errorf("make-token has printed no join command:\n%s", out))
	}
	return errors.Join(s.spare.killAndRepeat(ctx, "pstorage join "+found[1]+" --disk "+s.spare.disks[0]), s.spare.hasDisks(ctx, 1))
}

// retireHost removes a host with a metadata server, whose place the new host then takes.
func (s *Site) retireHost(ctx context.Context) error {
	if err := s.machines[0].killAndRepeat(ctx, "pstorage host remove -y host3"); err != nil {
		return err
	}
	return errors.Join(s.spare.killAndRepeat(ctx, "pstorage join"), s.on(ctx, 0, "pstorage host list | exits 1 grep host3"))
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
		out, err := m.run(ctx, killedRepeatedly(strings.NewReplacer("TOKEN", token, "/dev/sdb", m.disks[0]).Replace(steps[i].Lines)))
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

// killedRepeatedly returns a script that kills a command after longer and longer times, until an
// attempt finishes. Any other failure ends the script.
func killedRepeatedly(command string) string {
	return `for ((ms = 50; ; ms += ms / 3)); do
			code=0; timeout --signal KILL $((ms / 1000)).$(printf %03d $((ms % 1000))) ` + strings.TrimSpace(command) + ` || code=$?
			[ $code = 137 ] || exit $code
		done`
}

func (m *machine) killAndRepeat(ctx context.Context, command string) error {
	_, err := m.run(ctx, killedRepeatedly(command))
	return err
}

// awaitHealthy waits until stat reports no problem.
func (s *Site) awaitHealthy(ctx context.Context) error {
	return await(ctx, func() error { return s.on(ctx, 0, "pstorage stat --check") })
}
