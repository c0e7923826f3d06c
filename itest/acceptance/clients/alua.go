package clients

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/failover"
)

// preparePathGuests sets the environment of guests with these packages, and builds their image.
// With random addresses, QEMU would translate a program each time it starts.
func preparePathGuests(ctx context.Context, packages string) (restore func(), err error) {
	env := map[string]string{guestPackages: packages, "GUEST_CPUS": "1", "GUEST_CPU": "qemu64", "GUEST_BOOT": "tsc=reliable norandmaps"}
	for name, value := range env {
		err = errors.Join(err, os.Setenv(name, value))
	}
	return func() {
		for name := range env {
			os.Unsetenv(name)
		}
	}, errors.Join(err, trial.GuestImage(ctx))
}

// guestDatabase is the script with the workload of those guests.
const guestDatabase = trial.GuestDir + "/database.sh"

// aluaTrial has two guests with paths through three hosts. Its LUNs have these uses:
//
//	1   the file system and database of guest a, reserved as by fence_scsi
//	2   reserved as by a Windows cluster
//	3   rewritten during each failure, read-only for guest b, and finally rolled back
//
// After a step has failed, the other steps do nothing.
type aluaTrial struct {
	*failover.Lab
	a, b  *member
	owner *failover.Node
	err   error

	fenced             bool    // b, from LUN 1
	holder, challenger *member // of LUN 2
}

// member is a guest with its initiator name and reservation key.
type member struct {
	*cluster.Shell
	iqn, key string
}

// alua fails the owner of a target with paths through three routed subnets.
func (j *runner) alua(ctx context.Context) (said string, err error) {
	restore, err := preparePathGuests(ctx, "sqlite3")
	defer restore()
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*trial.GuestTimeout)
	defer cancel()
	options, err := j.recommendedSettings()
	timeouts := filepath.Join(j.Dir, "paths.conf")
	if err := errors.Join(err, trial.WriteExample("docs/how-to/iscsi-paths.md", "## Connect initiators", timeouts)); err != nil {
		return "", err
	}
	options = append(options, "-f", timeouts, "-f", trial.GuestDir+"/reservations.sh", "-f", guestDatabase)
	lab, err := failover.NewRouted(ctx, j.Binary, j.Dir, haNodes)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, lab.Close()) }()
	var guests []*member
	for i, name := range []string{"a", "b"} {
		guest, err := j.bootOnFront(ctx, lab, i, name, "alua.sh", options...)
		if err != nil {
			return "", err
		}
		defer guest.Kill()
		defer logState(ctx, guest)
		guests = append(guests, &member{guest, "iqn.1993-08.org.debian:01:" + name, "0x" + name})
	}
	t := &aluaTrial{Lab: lab, a: guests[0], b: guests[1]}
	t.connect(ctx)
	t.reserve(ctx)
	t.do(ctx, t.a, "begin")
	slow := t.failOwners(ctx, j.Kinds, t.failOwner)
	t.readOnly(ctx)
	t.rollBack(ctx)
	slow = errors.Join(slow, t.pause(ctx, "rollback of another LUN", 0))
	said = t.do(ctx, t.a, "verify") + " verified with " + t.do(ctx, t.a, "versions")
	return said, errors.Join(t.err, slow)
}

// logState adds the initiator's view to the guest's transcript.
func logState(ctx context.Context, guest *cluster.Shell) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	_, _ = guest.Do(ctx, "dmesg -T --color=never; cat multipathd.log; multipathd show topology")
}

// step runs f unless a step has failed.
func (t *aluaTrial) step(f func() error) {
	if t.err == nil {
		t.err = f()
	}
}

// do runs a command in a guest.
func (t *aluaTrial) do(ctx context.Context, m *member, format string, args ...any) (out string) {
	if t.err == nil {
		out, t.err = m.Do(ctx, fmt.Sprintf(format, args...))
	}
	return out
}

// iscsi runs a subcommand of pstorage iscsi.
func (t *aluaTrial) iscsi(ctx context.Context, format string, args ...any) {
	if t.err == nil {
		_, t.err = t.Nodes[0].Run(ctx, strings.Fields("iscsi "+fmt.Sprintf(format, args...))...)
	}
}

func (t *aluaTrial) connect(ctx context.Context) {
	t.iscsi(ctx, "group-create -g a -i %s", t.a.iqn)
	t.iscsi(ctx, "group-create -g b -i %s", t.b.iqn)
	t.iscsi(ctx, "lun-add -t %s -l 2 -s 64M", failover.Target)
	t.iscsi(ctx, "lun-add -t %s -l 3 -s 64M --group a --group b:ro", failover.Target)
	for i, m := range []*member{t.a, t.b} {
		t.do(ctx, m, "connect %s %s %s %s", m.iqn, failover.Target, failover.Router, t.Nodes[i].Portal())
	}
	t.settle(ctx)
	t.do(ctx, t.a, "one_wwid 1")
}

// findOwner waits until the target has an owner.
func (t *aluaTrial) findOwner(ctx context.Context) {
	t.owner = t.Nodes[0] // later steps need one even after a failure
	t.step(func() error {
		owner, err := t.Served(ctx)
		if err == nil {
			t.owner = owner
		}
		return err
	})
}

// settle waits until the cluster has recovered, and both guests know the state of every path.
func (t *aluaTrial) settle(ctx context.Context) {
	t.step(func() error { return t.Ready(ctx) })
	t.findOwner(ctx)
	t.do(ctx, t.a, "settled %s", t.owner.Portal())
	t.do(ctx, t.b, "settled %s", t.owner.Portal())
}

// readOnly checks that b can read LUN 3, but can neither write to it nor register.
func (t *aluaTrial) readOnly(ctx context.Context) {
	t.do(ctx, t.a, "put 3 shared")
	t.do(ctx, t.b, "! put 3 b && via 3 %s protected && has 3 shared", t.owner.Portal())
	for _, n := range t.Nodes {
		t.do(ctx, t.b, "! via 3 %s pr --out --register-ignore --param-sark=%s", n.Portal(), t.b.key)
	}
}

// rollBack rolls back LUN 3 while LUN 1 is in use. Each guest is blocked until it is unblocked.
func (t *aluaTrial) rollBack(ctx context.Context) {
	const lun, snapshot = "-t " + failover.Target + " -l 3", "-u a1f54314-bc06-40c6-a587-965feb9d85bb"
	t.do(ctx, t.a, "put 3 before")
	t.iscsi(ctx, "snapshot-create %s %s", lun, snapshot)
	t.do(ctx, t.a, "put 3 after && udevadm settle --timeout=600") // each failed or reinstated path has queued an event
	t.iscsi(ctx, "lun-set %s --offline", lun)
	t.iscsi(ctx, "snapshot-rollback %s --yes", snapshot)
	t.iscsi(ctx, "lun-set %s --online", lun)
	for _, m := range []*member{t.a, t.b} {
		t.do(ctx, m, "via 3 %s blocked && forget 3", t.owner.Portal())
		t.iscsi(ctx, "lun-unblock %s -i %s", lun, m.iqn)
		t.do(ctx, m, "iscsiadm -m session --rescan && settled %s && has 3 before && one_wwid 3", t.owner.Portal())
	}
}
