//go:build e2e

package upgrade

import (
	"errors"
	"syscall"
	"testing"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/expected"
	"pstorage/itest/harness/nbd"
)

// A front end of the previous release obeys today's leader when it is fenced.
func TestAnOldFrontEndCanBeFenced(t *testing.T) {
	ctx := eventually.Context(t)
	c, err := cluster.New(ctx, today, t.TempDir(), cluster.Options{})
	h := &host{t: t, binary: today, daemons: c}
	h.must(err)
	t.Cleanup(h.kill)
	h.admin("create", "v", "-s", "8M")
	old, err := c.AddFrontEnd(ctx, "old")
	h.must(err)
	old.Binary = previous.program(t)
	h.must(old.Start(ctx))

	model := expected.New(8*mib, 1)
	stale, err := nbd.Connect(old.NBD("v"))
	h.must(err)
	defer stale.Close()
	h.must(errors.Join(model.Run(stale, 50, nil), stale.Flush(), old.Pause()))
	h.admin("detach", "v", "--host", "old", "--force")
	h.must(old.Signal(syscall.SIGCONT))
	if stale.Write(make([]byte, mib), 0) == nil {
		t.Error("the old front end has acknowledged a write")
	}
	if again, err := nbd.Connect(old.NBD("v")); err == nil && again.Write(make([]byte, mib), 0) == nil {
		t.Error("the old front end has written on a new connection")
	}
	client, err := nbd.Connect(c.NBD("v"))
	h.must(err)
	defer client.Close()
	h.must(model.Verify(client))
}
