package clients

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/failover"
)

const (
	// ownLUN is the guest's: the first one is reserved by the lab's user.
	ownLUN = "2"
	// guestPackages is the variable that names what a guest has besides the usual.
	guestPackages = "GUEST_PACKAGES"
)

// guestFailover is the trial failover with the Linux kernel's initiator, over one path.
func (j *runner) guestFailover(ctx context.Context) (string, error) {
	return j.failoverOfGuest(ctx, failover.Address)
}

// guestFailoverMultipath is that with a multipath disk over both of the target's addresses.
func (j *runner) guestFailoverMultipath(ctx context.Context) (string, error) {
	return j.failoverOfGuest(ctx, failover.Address, failover.SecondAddress)
}

func (j *runner) failoverOfGuest(ctx context.Context, portals ...string) (string, error) {
	if err := os.Setenv(guestPackages, "fio"); err != nil {
		return "", err
	}
	defer os.Unsetenv(guestPackages)
	if err := trial.GuestImage(ctx); err != nil {
		return "", err
	}
	return j.withFailover(ctx, func(t *failoverTrial) (string, error) {
		if _, err := t.Nodes[0].Run(ctx, "iscsi", "lun-add", "-t", failover.Target, "-l", ownLUN, "-s", "64M"); err != nil {
			return "", err
		}
		settings, err := j.recommendedSettings()
		if err != nil {
			return "", err
		}
		guest, err := j.bootOnFront(ctx, t.Lab, 0, "guest", "failover.sh", settings...)
		if err != nil {
			return "", err
		}
		defer guest.Kill()
		t.probe = &guestProbe{writer{guest}}
		if _, err := guest.Do(ctx, fmt.Sprintf("attach %s %s %s && begin", failover.Target, ownLUN, strings.Join(portals, " "))); err != nil {
			return "", err
		}
		if err := t.run(ctx); err != nil {
			return "", err
		}
		verified, err := guest.Do(ctx, "no_errors && verified")
		return fmt.Sprintf("the guest's fio has verified %s KiB without an error; ", verified), err
	})
}

// bootOnFront boots the n-th guest in the initiators' network.
func (j *runner) bootOnFront(ctx context.Context, lab *failover.Lab, n int, name, script string, options ...string) (*cluster.Shell, error) {
	enter, card, err := lab.Tap(n)
	if err != nil {
		return nil, err
	}
	return j.BootShell(ctx, enter, name, script, append([]string{"-t", card}, options...)...)
}

// guestProbe measures how long the requests of a guest wait.
type guestProbe struct{ writer }

func (p *guestProbe) begin(ctx context.Context) error {
	_, err := p.guest.Do(ctx, "probe && works")
	return err
}

func (p *guestProbe) await(ctx context.Context) error {
	_, err := p.guest.Do(ctx, "works")
	return err
}

func (p *guestProbe) end(ctx context.Context) (time.Duration, error) {
	longest, err := p.number(ctx, "longest")
	return time.Duration(longest) * time.Microsecond, err
}

// guestFailoverReservations has two guests take a disk from each other, as in guest-reservations,
// while its target moves: by plan whenever a reservation has changed, and once as its host dies.
func (j *runner) guestFailoverReservations(ctx context.Context) (said string, err error) {
	ctx, cancel := context.WithTimeout(ctx, trial.GuestTimeout)
	defer cancel()
	if err := trial.GuestImage(ctx); err != nil {
		return "", err
	}
	lab, err := failover.New(ctx, j.Binary, j.Dir, haNodes)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, lab.Close()) }()
	guests := map[string]*cluster.Shell{}
	for i, name := range []string{"a", "b"} {
		if guests[name], err = j.bootOnFront(ctx, lab, i, name, "reservations.sh"); err != nil {
			return "", err
		}
		defer guests[name].Kill()
		if _, err := guests[name].Do(ctx, fmt.Sprintf("target=%s; attach %s %s:3260", failover.Target, name, failover.Address)); err != nil {
			return "", err
		}
	}
	moves, err := playWhileMoving(ctx, lab, guests)
	return fmt.Sprintf("two guests, %d steps with a reservation of type 5, and %d moves between them, one after a power cut: "+
		"who may write was as it has to be", len(takeOver), moves), err
}

// playWhileMoving runs the steps of takeOver, and moves the target after each that changes a
// reservation, unless a guest floods the disk then.
func playWhileMoving(ctx context.Context, lab *failover.Lab, guests map[string]*cluster.Shell) (moves int, err error) {
	for i, s := range takeOver {
		if _, err := guests[s.guest].Do(ctx, s.command); err != nil {
			return moves, fmt.Errorf("step %d: %w", i+1, err)
		}
		dies := s.command == "flooded"
		if !dies && (!strings.HasPrefix(s.command, "pr --out") || s.command == preemptAbort) {
			continue
		}
		moves++
		err := moveOnce(ctx, lab, dies)
		for _, guest := range guests {
			if err == nil {
				_, err = guest.Do(ctx, "look") // it waits until the initiator has logged in again
			}
		}
		if err != nil {
			return moves, fmt.Errorf("move after step %d: %w", i+1, err)
		}
	}
	return moves, nil
}

// moveOnce has the target go to another host, by plan or as its own dies.
func moveOnce(ctx context.Context, lab *failover.Lab, dies bool) error {
	node, err := lab.Served(ctx)
	if err != nil {
		return err
	}
	if !dies {
		return lab.Move(ctx, lab.After(node))
	}
	if err := node.PowerOff(); err != nil {
		return err
	}
	if err := lab.AwaitOther(ctx, node); err != nil {
		return err
	}
	return errors.Join(node.PowerOn(ctx), lab.Ready(ctx))
}
