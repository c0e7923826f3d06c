//go:build e2e

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/ports"
)

// newAddress returns an address that no program has listened on before.
func newAddress(t *testing.T, ip string) string {
	t.Helper()
	pair, err := ports.FreePair()
	if err != nil {
		t.Fatal(err)
	}
	return strings.Replace(pair, "127.0.0.1", ip, 1)
}

// The addresses of the metadata servers change while a volume is written to: first one, then all at
// once. Chunk servers and front ends keep running, and find them.
func TestMetadataServersMoveUnderLoad(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{MDS: 3})
	ctx := newContext(t)
	l := startLoad(t, c)
	moves := leading(t, ctx, c)
	if _, err := c.MDS[moves].Stop(); err != nil {
		t.Error(err)
	}
	address, err := newAddress(t, "127.0.0.2"), error(nil)
	c.MDS[moves], err = c.Daemon(ctx, fmt.Sprint("mds", moves+1), "mdsd", "-r", c.MDSDir(moves), "-a", address)
	must(t, err)
	must(t, c.AwaitMDS(ctx, 3))
	if _, err := c.MDS[moves].Stop(); err != nil {
		t.Error(err)
	}
	must(t, c.StartMDS(ctx, moves)) // it has kept its address
	must(t, c.AwaitMDS(ctx, 3))
	if out := command(t, c, "list-services", "-M"); !strings.Contains(out, strings.Split(address, ":")[0]) {
		t.Errorf("list-services -M printed\n%s", out)
	}
	l.goesOn(c)

	args := []string{"configure-mds", "-r", ""}
	for i := range c.MDS {
		if _, err := c.MDS[i].Stop(); err != nil {
			t.Error(err)
		}
		args = append(args, "-n", fmt.Sprintf("%d@%s", i+1, newAddress(t, "127.0.0.3")))
	}
	for i := range c.MDS {
		args[2] = c.MDSDir(i)
		command(t, c, args...)
	}
	for i := range c.MDS {
		must(t, c.StartMDS(ctx, i))
	}
	must(t, c.AwaitMDS(ctx, 3))
	must(t, c.WaitWhole(ctx, time.Minute))
	l.goesOn(c)
	command(t, c, "create", "after", "-s", "1M")
	l.end()
}
