package clients

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"syscall"
	"time"

	"pstorage/itest/harness/failover"
	"pstorage/itest/harness/hosts"
)

// pauseLimit is how long a write may wait when the owner changes.
const pauseLimit = 15 * time.Second

// ownerFailure is something that makes another host the owner.
type ownerFailure struct {
	name       string
	begin, end func(*failover.Node) error
	leads      bool // the leading metadata server is on the owner
}

// failures returns a planned move and ten failures.
func (t *aluaTrial) failures(ctx context.Context) []ownerFailure {
	type node = failover.Node
	move := func(n *node) error { return t.Move(ctx, t.After(n)) }
	powerOn := func(n *node) error { return n.PowerOn(ctx) }
	freeze := func(n *node) error { return n.Signal(syscall.SIGSTOP) }
	thaw := func(n *node) error { return n.Signal(syscall.SIGCONT) }
	cut := func(n *node) error { return errors.Join(n.CutBack(hosts.Both), n.CutFront(hosts.Both)) }
	heal := func(*node) error { return t.Heal() }
	return []ownerFailure{
		{"planned move", move, heal, false},
		{"power cut", (*node).PowerOff, powerOn, false},
		{"targetd hangs", (*node).Hang, (*node).Wake, false},
		{"cut from the cluster", back(hosts.Both), heal, false},
		{"cut from the clients", front(hosts.Both), heal, false},
		{"cut from everything", cut, heal, false},
		{"all daemons hang", freeze, thaw, false},
		{"power cut, with the leader", (*node).PowerOff, powerOn, true},
		{"all daemons hang, with the leader", freeze, thaw, true},
		{"cut from the cluster, with the leader", back(hosts.Both), heal, true},
		{"cut from everything, with the leader", cut, heal, true},
	}
}

// failOwners runs the failures whose names match, and returns the pauses that were too long.
func (t *aluaTrial) failOwners(ctx context.Context, kinds string, fail func(context.Context, ownerFailure, int) time.Duration) (slow error) {
	match, err := regexp.Compile(kinds)
	if err != nil {
		return err
	}
	for i, f := range t.failures(ctx) {
		if t.err != nil || !match.MatchString(f.name) {
			continue
		}
		t.place(ctx, f.leads)
		slow = errors.Join(slow, t.pause(ctx, f.name, fail(ctx, f, i)))
		if t.err != nil {
			t.err = fmt.Errorf("%s: %w", f.name, t.err)
		}
	}
	return slow
}

// place moves the target to the leading metadata server, or away from it.
func (t *aluaTrial) place(ctx context.Context, leads bool) {
	t.step(func() (err error) {
		_, err = (&failoverTrial{Lab: t.Lab}).place(ctx, leads)
		return err
	})
	t.findOwner(ctx)
	t.do(ctx, t.a, "put 3 placed") // so that the next write takes the owner's path
}

// overwrite begins a failure, and returns how long the first write after it has taken. The guest
// sends that write to the failed owner, repeats it through the new one, and then overwrites it. The
// old owner must not complete it when it resumes.
func (t *aluaTrial) overwrite(ctx context.Context, f ownerFailure, round int) time.Duration {
	old := t.owner
	t.step(func() error { return f.begin(old) })
	began := time.Now()
	t.do(ctx, t.a, "put 3 stale")
	took := time.Since(began)
	t.do(ctx, t.a, "put 3 new%d && works", round)
	t.step(func() error { return t.AwaitOther(ctx, old) })
	t.findOwner(ctx)
	return took
}

// failOwner runs one failure while the guests contend for reservations, and returns the result of
// overwrite.
func (t *aluaTrial) failOwner(ctx context.Context, f ownerFailure, round int) time.Duration {
	old := t.owner
	t.challenge(ctx)
	took := t.overwrite(ctx, f, round)
	standby := t.After(t.owner)
	if standby == old {
		standby = t.After(old)
	}
	through := []*failover.Node{standby, standby, t.owner}[round%3].Portal()
	wasFenced := t.fenced
	t.fence(ctx, through)
	t.arbitrate(ctx, through, round%2 == 0)
	t.err = errors.Join(t.err, f.end(old))
	t.settle(ctx)
	t.checkReservations(ctx, old.Portal())
	if wasFenced {
		t.unfence(ctx)
	}
	t.do(ctx, t.a, "has 3 new%d", round)
	return took
}

// pause prints the longest write since the last call, and returns an error if that or the raw write
// has taken too long.
func (t *aluaTrial) pause(ctx context.Context, event string, raw time.Duration) error {
	longest, err := time.ParseDuration(t.do(ctx, t.a, "longest") + "us")
	if t.step(func() error { return err }); t.err != nil {
		return nil
	}
	longest = max(longest, raw)
	fmt.Printf("      %s %s: %.1f s, load %.0f\n", time.Now().Format(time.TimeOnly), event, longest.Seconds(), load())
	if longest > pauseLimit {
		return fmt.Errorf("%s: a write took %.1f s, over %v", event, longest.Seconds(), pauseLimit)
	}
	return nil
}
