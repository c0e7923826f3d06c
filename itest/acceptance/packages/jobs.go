package packages

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/recipe"
)

const (
	// maxPlannedPause is the longest that a request may take during planned work.
	maxPlannedPause = 2 * time.Second
	// maxFailurePause is the timeout of a Linux guest's disk driver.
	maxFailurePause = 30 * time.Second
	// floatingAddress moves between the hosts with the target.
	floatingAddress = "10.30.100.200"
)

// job is a task of an administrator on a running cluster.
type job struct {
	name     string
	do       func(context.Context) error
	maxPause time.Duration
}

// jobs lists the tasks in the order in which Jobs runs them. The second disk of each host is unused
// at first.
func (s *Site) jobs() []job {
	return []job{
		{"maintenance", s.service, maxPlannedPause},
		{"replace a disk", s.replaceDisk, maxPlannedPause},
		{"add and remove a disk", s.addAndRemoveDisk, maxPlannedPause},
		{"grow a disk", s.growDisk, maxPlannedPause},
		{"move a disk", s.moveDisk, maxPlannedPause},
		{"forget a dead disk", s.forgetDisk, maxPlannedPause},
		{"reinstall a host", s.reinstallHost, maxPlannedPause},
		{"add a host", s.addHost, maxPlannedPause},
		{"retire a host", s.retireHost, maxPlannedPause},
		{"add that host again", s.rejoinHost, maxPlannedPause},
		{"retire a dead host", s.retireDeadHost, maxFailurePause},
		{"clean that host", s.cleanHost, maxPlannedPause},
	}
}

// moveTarget puts the target on a host that is about to leave.
func (s *Site) moveTarget(ctx context.Context, to *machine) error {
	return s.on(ctx, 0, "p shaman move-to iscsi:"+target+" "+to.name)
}

func (s *Site) service(ctx context.Context) error {
	admin, m := s.machines[0], s.machines[2]
	if err := errors.Join(s.moveTarget(ctx, m), admin.killAndRepeat(ctx, "pstorage host maintenance host3 on")); err != nil {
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
	return errors.Join(s.join(ctx, s.spare, ""), s.spare.hasDisks(ctx, 1))
}

// join adds a host with its first disk.
func (s *Site) join(ctx context.Context, m *machine, flags string) error {
	return s.joinWith(ctx, m, "--disk "+m.disks[0]+flags)
}

func (s *Site) joinWith(ctx context.Context, m *machine, flags string) error {
	out, err := s.machines[0].run(ctx, "pstorage make-token --host")
	found := printedToken.FindStringSubmatch(out)
	if err != nil || found == nil {
		return errors.Join(err, fmt.Errorf("make-token has printed no join command:\n%s", out))
	}
	return errors.Join(m.killAndRepeat(ctx, "pstorage join "+found[1]+" "+flags), s.on(ctx, 0, "p host list | grep '^"+m.name+" .* up'"))
}

// remove removes a host with a metadata server, whose vote a standby then takes.
func (s *Site) remove(ctx context.Context, m *machine) error {
	// An attempt can be killed after its last step. The next one then finds no such host.
	if out, err := s.machines[0].run(ctx, killedRepeatedly("pstorage host remove -y "+m.name)); err != nil &&
		!strings.Contains(out, `host "`+m.name+`" does not exist`) {
		return err
	}
	return s.on(ctx, 0, "pstorage host list | exits 1 grep "+m.name+"\n"+threeVoters)
}

const threeVoters = "[ $(pstorage list-services -M | grep -c ' avail ') = 3 ]"

func (s *Site) retireHost(ctx context.Context) error {
	return errors.Join(s.moveTarget(ctx, s.machines[2]), s.remove(ctx, s.machines[2]))
}

// rejoinHost adds the retired host as it is, with the disk that it had first.
func (s *Site) rejoinHost(ctx context.Context) error {
	return s.join(ctx, s.machines[2], " --erase -y")
}

func (s *Site) retireDeadHost(ctx context.Context) error {
	if err := errors.Join(s.moveTarget(ctx, s.spare), s.spare.crash()); err != nil {
		return err
	}
	// The kernel of a host that has lost power does not keep the target's address.
	if err := run(ctx, append(s.spare.net.Enter(), "ip", "address", "flush", "to", floatingAddress)...); err != nil {
		return err
	}
	if err := await(ctx, func() error { return s.on(ctx, 0, "p host list | grep '^"+s.spare.name+" .* down'") }); err != nil {
		return err
	}
	return s.remove(ctx, s.spare)
}

// Jobs installs the package, and sets up a cluster as the manual says. It then does each job while
// the guests of the soak test and an initiator verify their data, and expects a healthy cluster
// after each.
func (s *Site) Jobs(ctx context.Context) (string, error) {
	s.portal = floatingAddress
	err := doAll(ctx,
		step{"install", func(ctx context.Context) error { return s.onAll(ctx, versioned(s.format.install, first)) }},
		step{"three hosts with disks", s.initAndJoin},
		step{"serve", s.serve},
		step{"reboot", s.reboot})
	if err != nil {
		return "", err
	}
	g, err := s.startGuests(ctx)
	if err != nil {
		return "", err
	}
	var steps []step
	var pauses []string
	var slow []error
	for i, j := range s.jobs() {
		steps = append(steps, step{j.name, func(ctx context.Context) error {
			snapshot := fmt.Sprintf("p snapshot create %s@job%d", guestVolumes[i%len(guestVolumes)], i)
			lunPause, err := s.withLUN(ctx, func() error {
				if err := errors.Join(s.on(ctx, 0, snapshot), j.do(ctx)); err != nil {
					return err
				}
				return s.awaitHealthy(ctx)
			})
			if err != nil {
				return err
			}
			guestPause, err := g.longestPause()
			pauses = append(pauses, fmt.Sprintf("%s %v and %v", j.name, guestPause, lunPause))
			if pause := max(guestPause, lunPause); pause > j.maxPause {
				slow = append(slow, trial.TooSlow{Err: fmt.Errorf("%s: I/O paused for %v", j.name, pause)})
			}
			return errors.Join(err, s.checkData(ctx))
		}})
	}
	err = doAll(ctx, steps...)
	said := "longest pauses of the guests and the LUN: " + strings.Join(pauses, ", ")
	if err = errors.Join(err, g.stop()); err == nil {
		err = doAll(ctx, step{"shut down and boot", s.shutDown})
	}
	return said, cmp.Or(err, errors.Join(slow...))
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
		`+threeVoters+`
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
