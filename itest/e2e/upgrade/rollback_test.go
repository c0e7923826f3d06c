//go:build e2e

package upgrade

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/expected"
	"pstorage/itest/harness/nbd"
)

// A front end of the second release cannot follow when levels are replaced. They stay while it has
// the volume open, and it reads the merged levels afterward.
func TestAnOldFrontEndDelaysTheMergingOfLevels(t *testing.T) {
	ctx := eventually.Context(t)
	c, err := cluster.New(ctx, today, t.TempDir(), cluster.Options{})
	h := &host{t: t, binary: today, daemons: c}
	h.must(err)
	t.Cleanup(h.kill)
	h.admin("create", "v", "-s", "8M")
	old, err := c.AddFrontEnd(ctx, "old")
	h.must(err)
	old.Binary = second.program(t)
	h.must(old.Start(ctx))
	model := expected.New(8*mib, 1)
	connect := func() *nbd.Client {
		client, err := nbd.Connect(old.NBD("v"))
		h.must(err)
		return client
	}
	awaitPending := func(want string) {
		eventually.Succeeds(t, 2*time.Minute, func() error {
			if got := h.admin("ls", "--pending", "--json"); !strings.Contains(got, want) {
				return fmt.Errorf("pending: %s, want %s", got, want)
			}
			return nil
		})
	}

	var snapshots []string
	for i := range 3 {
		client, name := connect(), fmt.Sprint("v@s", i)
		h.must(errors.Join(model.Run(client, 30, nil), client.Flush(), client.Close()))
		h.admin("snapshot", "create", name)
		h.admin("snapshot", "rollback", name, "--yes")
		snapshots = append(snapshots, name)
	}
	client := connect()
	h.admin(append([]string{"snapshot", "delete", "--yes"}, snapshots...)...)
	awaitPending("v is open on old: that client is too old")
	h.must(errors.Join(model.Verify(client), client.Close()))
	_, err = old.Stop()
	h.must(err)
	awaitPending("[]")
	h.must(old.Start(ctx))
	client = connect()
	h.must(errors.Join(model.Verify(client), client.Close()))
}
