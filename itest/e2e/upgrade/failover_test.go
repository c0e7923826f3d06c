//go:build e2e

package upgrade

import (
	"errors"
	"testing"
	"time"

	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/failover"
	"pstorage/itest/harness/hosts"
	"pstorage/itest/harness/iscsi"
)

// newLab starts three hosts that run a program, with a target at a moving address.
func (u *upgrade) newLab(program string) *failover.Lab {
	lab, err := failover.New(eventually.Context(u.t), program, u.t.TempDir(), 3)
	hosts.Require(u.t, err)
	u.t.Cleanup(func() {
		if u.t.Failed() {
			u.t.Log(lab.Logs())
		}
		if err := lab.Close(); err != nil {
			u.t.Error(err)
		}
	})
	return lab
}

// A closed cluster of three hosts is upgraded host by host, as the manual says, while an initiator
// writes to a target that moves between both versions. Afterwards it still survives a dead host.
func TestHostsThatFailOverAreUpgradedOneByOne(t *testing.T) {
	ctx, u := eventually.Context(t), &upgrade{t: t}
	lab := u.newLab(previous.program(t))
	u.must(lab.RequireAuth(ctx))
	user, err := lab.StartUser()
	u.must(err)
	lab.Binary = today
	for _, n := range lab.Nodes {
		_, err := n.Run(ctx, "shaman", "drain")
		u.must(err)
		u.must(n.Restart(ctx))
		_, err = n.Run(ctx, "shaman", "undrain")
		u.must(errors.Join(err, lab.Ready(ctx), user.Await(ctx)))
	}
	server, err := lab.Served(ctx)
	u.must(err)
	u.must(errors.Join(server.PowerOff(), user.Await(ctx), lab.Reserved()))
	_, err = user.Stop()
	u.must(err)
}

// The front end of the previous release takes over all targets that share an address.
func TestASharedAddressFailsOverToAnOldFrontEnd(t *testing.T) {
	const tenant = "iqn.2014-04.com.pstorage:tenant"
	ctx, u, program := eventually.Context(t), &upgrade{t: t}, previous.program(t)
	lab := u.newLab(today)
	// The leader must survive, because it logs a new connection only up to a second later.
	current, err := lab.Leading(ctx)
	u.must(err)
	server := lab.After(current)
	old := lab.After(server)
	u.must(lab.Move(ctx, server))
	old.Crash()
	lab.Binary = program
	u.must(old.Serve(ctx))
	lab.Binary = today
	u.must(lab.Ready(ctx))
	for _, command := range [][]string{
		{"iscsi", "create", "-n", tenant, "-a", failover.Address, "-a", failover.SecondAddress},
		{"iscsi", "lun-add", "-t", tenant, "-l", "1", "-s", "1M"},
		{"iscsi", "start", "-t", tenant},
		{"shaman", "drain"},
	} {
		_, err := current.Run(ctx, command...)
		u.must(err)
	}
	user, err := lab.StartUser()
	u.must(err)
	u.must(errors.Join(user.Await(ctx), server.PowerOff(), user.Await(ctx)))
	if server, err = lab.Served(ctx); err != nil || server != old {
		t.Errorf("the address did not move to the old host: %v", err)
	}
	eventually.Succeeds(t, time.Minute, func() error {
		session, err := lab.Login(iscsi.Options{Initiator: "iqn.2014-04.com.example:host", Target: tenant})
		if err != nil {
			return err
		}
		return session.Close()
	})
	_, err = user.Stop()
	u.must(err)
}
