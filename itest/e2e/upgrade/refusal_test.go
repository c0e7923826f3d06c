//go:build e2e

package upgrade

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/nbd"
)

const instruction = "stop all daemons and mounts of the cluster"

// newHost starts a cluster with a volume "v", and returns the checksum of that.
func newHost(t *testing.T, program string, o cluster.Options) (_ *host, sum string) {
	c, err := cluster.New(eventually.Context(t), program, t.TempDir(), o)
	h := &host{t: t, binary: program, daemons: c}
	h.must(err)
	t.Cleanup(func() {
		if h.kill(); t.Failed() {
			t.Log(c.Logs())
		}
	})
	h.admin("create", "v", "-s", "4M", "--chunk-size", "1M")
	v := h.open("v", make(image, 4*mib))
	v.write(0, 3*mib, 1)
	sum = v.close().sum()
	h.awaitOutput("upgrade-check", "One daemon can be stopped now") // all metadata servers vote
	return h, sum
}

// awaitOutput waits until a command prints all texts, whether it succeeds or not.
func (h *host) awaitOutput(command string, texts ...string) {
	h.t.Helper()
	eventually.Succeeds(h.t, time.Minute, func() error {
		out, err := h.try("", command)
		return contains(fmt.Sprint(out, err), texts...)
	})
}

func (h *host) awaitLog(p *cluster.Process, text string) {
	h.t.Helper()
	eventually.Succeeds(h.t, time.Minute, func() error {
		log, _ := os.ReadFile(p.Log())
		return contains(string(log), text)
	})
}

// contains ignores where the lines of got are wrapped.
func contains(got string, texts ...string) error {
	unwrapped := strings.Join(strings.Fields(got), " ")
	for _, text := range texts {
		if !strings.Contains(unwrapped, text) {
			return fmt.Errorf("no %q in: %s", text, got)
		}
	}
	return nil
}

// startRefusedMDS starts a metadata server, and waits until it has ended with the instruction.
func (h *host) startRefusedMDS(i int) {
	h.t.Helper()
	c := h.daemons
	if err := c.StartMDS(eventually.Context(h.t), i); err != nil { // it may end before it is ready
		h.must(contains(err.Error(), instruction))
		return
	}
	h.awaitLog(c.MDS[i], instruction)
	if _, err := c.MDS[i].Wait(); err == nil {
		h.t.Error("today's metadata server has ended without an error")
	}
}

func TestAServerThatIsElectedBesideAnOldOneLeavesAWayBack(t *testing.T) {
	ctx, old := eventually.Context(t), tooOld.program(t)
	h, sum := newHost(t, old, cluster.Options{MDS: 3})
	c := h.daemons
	leader, err := c.LeadingMDS(ctx)
	h.must(err)
	behind, third := (leader+1)%3, (leader+2)%3

	// The old server misses a change, so only the upgraded one can win the election.
	c.MDS[behind].Kill()
	h.admin("snapshot", "create", "v@missed")
	c.MDS[third].Kill()
	c.MDS[leader].Kill()
	h.must(c.StartMDS(ctx, behind))
	c.Binary = today
	h.startRefusedMDS(leader)

	c.Binary = old
	h.must(c.StartMDS(ctx, leader))
	h.verify("v@missed", 4*mib, sum)
}

func TestAClusterThatIsTooOldIsUpgradedOnlyAsAWhole(t *testing.T) {
	ctx, old := eventually.Context(t), tooOld.program(t)
	h, sum := newHost(t, old, cluster.Options{MDS: 3})
	c := h.daemons

	// Today's commands and metadata servers leave the running cluster alone.
	leader, err := c.LeadingMDS(ctx)
	h.must(err)
	follower := (leader + 1) % len(c.MDS)
	_, err = c.MDS[follower].Stop()
	h.must(err)
	c.Binary = today
	h.awaitOutput("upgrade-check", instruction, "exit status 5")
	h.startRefusedMDS(follower)
	h.verify("v", 4*mib, sum)

	// One metadata server stays down, and two daemons are not upgraded.
	h.kill()
	h.must(c.StartMDS(ctx, 0))
	h.must(c.StartMDS(ctx, 1))
	h.must(c.StartCS(ctx, 0))
	h.must(c.StartCS(ctx, 1))
	frontEnd, err := c.AddFrontEnd(ctx, "forgotten")
	h.must(err)
	frontEnd.Binary = old
	h.must(frontEnd.Start(ctx))
	defer frontEnd.Kill()
	c.Binary = old
	h.must(c.StartCS(ctx, 2))
	c.Binary = today
	h.awaitOutput("stat", "older than version 0.6: csd, targetd.")
	h.awaitOutput("upgrade-check", "Upgrade these daemons", " refused - ", "before 0.6")
	if client, err := nbd.Connect(frontEnd.NBD("v")); err == nil {
		client.Close()
		t.Error("the old front end serves the volume")
	}
	for _, p := range []*cluster.Process{frontEnd.Process, c.CS[2]} {
		h.awaitLog(p, "install the cluster's version on this host")
		p.Kill()
	}

	h.must(c.StartCS(ctx, 2))
	h.must(c.StartTargets(ctx))
	h.admin("snapshot", "create", "v@upgraded")
	h.verify("v@upgraded", 4*mib, sum)
}

func TestAnUpgradeWaitsForAFrontEndThatItWouldCutOff(t *testing.T) {
	ctx := eventually.Context(t)
	h, sum := newHost(t, previous.program(t), cluster.Options{MDS: 3})
	old, err := h.daemons.AddFrontEnd(ctx, "old")
	h.must(err)
	old.Binary = tooOld.program(t)
	h.must(old.Start(ctx))
	h.daemons.Binary = today
	h.awaitOutput("upgrade-check", "restart or remount these first: targetd on ", "(0.5.0)", "exit status 4")

	_, err = old.Stop()
	h.must(err)
	old.Binary = today
	h.must(old.Start(ctx))
	h.awaitOutput("upgrade-check", "One daemon can be stopped now")
	h.daemons.Targets, old.Process = old.Process, h.daemons.Targets
	h.verify("v", 4*mib, sum) // through today's front end, under the old leader
}
