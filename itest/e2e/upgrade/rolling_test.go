//go:build e2e

package upgrade

import (
	"testing"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/workload"
)

const (
	// loadBytes is how much fio writes and verifies in each round.
	loadBytes    = 32 * mib
	wholeTimeout = 2 * time.Minute
)

// A running cluster of the previous release is upgraded daemon by daemon, while fio writes and
// verifies: no request fails.
func TestARunningClusterIsUpgradedDaemonByDaemon(t *testing.T) {
	if err := workload.Need("fio"); err != nil {
		t.Skip(err)
	}
	program := previous.program(t)
	ctx := eventually.Context(t)
	c, err := cluster.New(ctx, program, t.TempDir(), cluster.Options{MDS: 3, Journal: 32, Closed: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(c.Logs())
		}
		if err := c.Stop(); err != nil {
			t.Error(err)
		}
	})
	for _, line := range [][]string{{"create", "load", "-s", "128M", "--chunk-size", "1M"}, {"create", "kept", "-s", "16M"}} {
		if _, err := c.Run(ctx, line...); err != nil {
			t.Fatal(err)
		}
	}
	h := &host{t: t, binary: program, daemons: c}
	old := h.mount() // it stays the release's throughout
	old.populate()
	kept := h.open("kept", make(image, dbSize))
	kept.write(0, 8*mib, 1)
	kept.close()
	packed := held{}
	h.makePacked(packed)

	u := &upgrade{t, c}
	u.underLoad(func() {
		for i := range c.MDS {
			u.replace(c.MDS[i], func() error { return c.StartMDS(ctx, i) })
			u.must(c.AwaitMDS(ctx, len(c.MDS)))
		}
		u.crashChunkServers(program)
		for i := range c.CS {
			u.replace(c.CS[i], func() error { return c.StartCS(ctx, i) })
			u.must(c.WaitWhole(ctx, wholeTimeout))
			for name, want := range packed {
				h.verify(name, want.Size, want.Sum)
			}
		}
	})
	before := u.packBelowOldFrontEnd(h, kept.image).sum()
	u.replace(c.Targets, func() error { return c.StartTargets(ctx) }) // its clients have to reconnect
	u.underLoad(func() {
		h.verify("kept", dbSize, before)
		h.admin("snapshot", "create", "kept", "load", "--name", "upgraded")
		h.admin("scrub", "--wait")
	})
	h.verify("kept@upgraded", dbSize, before)
	old.verify()
	h.binary = today
	h.mount().verify()
}

type upgrade struct {
	t *testing.T
	c *cluster.Cluster
}

func (u *upgrade) must(err error) {
	u.t.Helper()
	if err != nil {
		u.t.Fatal(err)
	}
}

// replace stops a daemon of the release, and starts today's instead.
func (u *upgrade) replace(p *cluster.Process, again func() error) {
	u.t.Helper()
	_, err := p.Stop()
	u.must(err)
	u.c.Binary = today
	u.must(again())
}

// crashChunkServers kills the release's chunk servers together. Today's leader must rebuild their
// replicas, because they cannot catch up.
func (u *upgrade) crashChunkServers(program string) {
	u.t.Helper()
	ctx := eventually.Context(u.t)
	for _, p := range u.c.CS {
		p.Kill()
	}
	u.c.Binary = program
	for i := range u.c.CS {
		u.must(u.c.StartCS(ctx, i))
	}
	u.must(u.c.WaitWhole(ctx, wholeTimeout))
}

// packBelowOldFrontEnd packs a volume, which the release's front end must still read and write.
func (u *upgrade) packBelowOldFrontEnd(old *host, content image) image {
	u.t.Helper()
	(&host{t: u.t, binary: today, daemons: u.c}).packVolume("kept")
	old.verify("kept", dbSize, content.sum())
	v := old.open("kept", content)
	v.write(512, 8*kib, 2) // parts of packed blocks
	return v.close()
}

// underLoad calls do while fio writes to a volume and verifies it.
func (u *upgrade) underLoad(do func()) {
	u.t.Helper()
	stop, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		_, rounds, err := workload.FioUntil(u.t.Context(), u.c.NBD("load"), u.t.TempDir(), loadBytes, stop)
		u.t.Logf("fio: %d rounds", rounds)
		ended <- err
	}()
	do()
	close(stop)
	u.must(<-ended)
}
