//go:build e2e

package e2e

import (
	"errors"
	"strings"
	"testing"
	"time"

	"pstorage/admin/views"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/expected"
)

func awaitPacks(t *testing.T, c *cluster.Cluster, what string, reached func(views.Packing) bool) {
	t.Helper()
	eventually.State(t, c, 2*time.Minute, what, func(s views.Status) bool { return s.Packing != nil && reached(*s.Packing) })
}

func TestAnErasureCodedVolumeSurvivesTwoFailuresAndIsUnpacked(t *testing.T) {
	t.Parallel()
	const chunks = 8
	ctx, c := newContext(t), newCluster(t, cluster.Options{Servers: 7})
	command(t, c, "set-config", "mds.wd.rebalance=0") // a moved chunk is packed only after a minute
	command(t, c, "create", "v", "-s", itoa(chunks*mib), "--chunk-size", "1M")
	use := func(name string, model *expected.Volume, requests int) {
		t.Helper()
		client := connect(t, c.NBD(name))
		defer client.Close()
		must(t, errors.Join(model.Verify(client), model.Run(client, requests, nil)))
	}
	model := expected.New(chunks*mib, 7)
	use("v", model, 1000)
	command(t, c, "snapshot", "create", "v@before")
	before := model.Clone(8)
	use("v", model, 200)

	if out, err := c.Run(ctx, "set-attr", "v", "encoding=8+3"); err == nil || !strings.Contains(out, "11") {
		t.Errorf("8+3 on seven servers: %v: %s", err, out)
	}
	command(t, c, "set-attr", "v", "encoding=4+2", "compression=zstd")
	awaitPacks(t, c, "all chunks are packed", func(p views.Packing) bool { return p.Packed == chunks && p.Saved > 0 })
	command(t, c, "scrub", "v", "--wait")
	command(t, c, "clone", "v@before", "copy")

	for _, pair := range [][]int{{0, 1}, {2, 5}} {
		for _, i := range pair {
			c.CS[i].Kill()
		}
		use("v", model, 0)
		use("copy", before, 0)
		for _, i := range pair {
			must(t, c.StartCS(ctx, i))
		}
		must(t, c.WaitWhole(ctx, time.Minute))
	}

	use("v", model, 200)
	command(t, c, "rm", "copy", "--force")
	command(t, c, "set-attr", "v", "encoding=none", "compression=none")
	awaitPacks(t, c, "no pack is left", func(p views.Packing) bool { return p.Packs == 0 })
	use("v", model, 0)
	use("v@before", before, 0)
	command(t, c, "scrub", "--wait")
}
