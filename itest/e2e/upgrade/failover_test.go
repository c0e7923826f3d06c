package upgrade

import (
	"errors"
	"testing"

	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/failover"
	"pstorage/itest/harness/hosts"
)

// A closed cluster of three hosts is upgraded host by host, as the manual says, while an initiator
// writes to a target that moves between both versions. Afterwards it still survives a dead host.
func TestHostsThatFailOverAreUpgradedOneByOne(t *testing.T) {
	program := second.program(t)
	ctx := eventually.Context(t)
	lab, err := failover.New(ctx, program, t.TempDir(), 3)
	if errors.Is(err, hosts.ErrUnable) {
		t.Skip(err)
	}
	u := &upgrade{t: t}
	u.must(err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(lab.Logs())
		}
		if err := lab.Close(); err != nil {
			t.Error(err)
		}
	})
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
