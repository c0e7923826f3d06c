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

// A front end of the previous release keeps its volume open while levels are merged below it.
func TestAnOldFrontEndFollowsTheMergingOfLevels(t *testing.T) {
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
	connect := func() *nbd.Client {
		client, err := nbd.Connect(old.NBD("v"))
		h.must(err)
		return client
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
	eventually.Succeeds(t, 2*time.Minute, func() error {
		if got := h.admin("ls", "--pending", "--json"); !strings.Contains(got, "[]") {
			return fmt.Errorf("pending: %s", got)
		}
		return nil
	})
	h.must(errors.Join(model.Verify(client), client.Close()))
}
