package clients

import (
	"context"
	"errors"
	"time"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/failover"
)

// nvmeTrial is an aluaTrial with a subsystem. Guest a has reserved namespace 3, and there is no
// namespace 2. Guest b uses digests.
type nvmeTrial struct{ aluaTrial }

// nvme fails the owner of a subsystem with paths through three routed subnets.
func (j *runner) nvme(ctx context.Context) (said string, err error) {
	restore, err := preparePathGuests(ctx, "nvme-cli,fio,sqlite3")
	defer restore()
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*trial.GuestTimeout)
	defer cancel()
	lab, err := failover.NewRoutedSubsystem(ctx, j.Binary, j.Dir, haNodes)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, lab.Close()) }()
	t := &nvmeTrial{aluaTrial{Lab: lab}}
	t.iscsi(ctx, "lun-add -t %s -l 3 -s 64M", failover.Subsystem)
	var guests []*member
	for i, name := range []string{"a", "b"} {
		guest, err := j.bootOnFront(ctx, lab, i, name, "nvme.sh", "-f", guestDatabase)
		if err != nil {
			return "", err
		}
		defer guest.Kill()
		defer logState(ctx, guest)
		guests = append(guests, &member{guest, "nqn.2027-01.com.example:" + name, "0x" + name})
		t.do(ctx, guests[i], "connect %s %s %s %s", guests[i].iqn, failover.Router, lab.Nodes[i].Portal(), []string{"", "-g -G"}[i])
	}
	t.a, t.b = guests[0], guests[1]
	t.settle(ctx)
	t.do(ctx, t.b, "large 3")
	t.do(ctx, t.a, "large 3")
	t.do(ctx, t.a, "reserve 3 %s && begin", t.a.key)
	slow := t.failOwners(ctx, j.Kinds, t.failOwner)
	said = t.do(ctx, t.a, "verify") + " verified with " + t.do(ctx, t.a, "versions")
	return said, errors.Join(t.err, slow)
}

// failOwner runs one failure, and checks that the reservation and the data have survived it.
func (t *nvmeTrial) failOwner(ctx context.Context, f ownerFailure, round int) time.Duration {
	old := t.owner
	took := t.overwrite(ctx, f, round)
	t.do(ctx, t.b, "! put 3 b && has 3 new%d", round)
	t.do(ctx, t.a, "has_large 3 && large 3")
	t.err = errors.Join(t.err, f.end(old))
	t.settle(ctx)
	t.do(ctx, t.a, "has 3 new%d && has_large 3", round)
	return took
}
