//go:build e2e

package failures

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/admin/views"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/faults"
)

// smallFrames is a frame size that is large enough for heartbeats, but not for data.
const smallFrames = 1000

// unanswering returns the condition that the cluster reports for servers whose clients get no
// answer.
func unanswering(state views.Status) *views.Condition {
	i := slices.IndexFunc(state.Conditions, func(c views.Condition) bool { return c.Condition == "chunk-server-unanswering" })
	if i < 0 {
		return nil
	}
	return &state.Conditions[i]
}

// dropped returns how often a holder has had a server dropped because it did not answer.
func dropped(t *testing.T, l *faults.Lab) int {
	t.Helper()
	log, err := os.ReadFile(l.MDS[0].Log())
	if err != nil {
		t.Fatal(err)
	}
	return strings.Count(string(log), `reason="server does not answer"`)
}

// The link of a host passes only small frames. So the host's heartbeats arrive, but no data. Users
// are held up once, not again and again, and the administrator is told.
func TestAServerBehindANarrowLinkIsKeptAway(t *testing.T) {
	t.Parallel()
	keepsAway(t, func(l *faults.Lab) error { return l.Host("cs2").Narrow(smallFrames) })
}

func keepsAway(t *testing.T, worsen func(*faults.Lab) error) {
	lab, ctx := newLab(t, cluster.Options{Servers: 3, Replicas: "3:2"})
	if _, err := lab.Run(ctx, "create", "v", "-s", "1G", "--chunk-size", "1M"); err != nil {
		t.Fatal(err)
	}
	probe, err := faults.StartProbe(lab.NBD("v"), 4<<20, 1<<20, 1)
	if err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	if err := worsen(lab); err != nil {
		t.Fatal(err)
	}
	eventually.State(t, lab, time.Minute, "the server is marked", func(s views.Status) bool { return unanswering(s) != nil && s.CS[1].Status == "failing" })
	for time.Since(began) < 45*time.Second && !probe.Failed() {
		time.Sleep(time.Second)
	}
	n := dropped(t, lab)
	t.Logf("given up %d times in %v; the longest wait: %v", n, time.Since(began).Round(time.Second), probe.Longest(began, time.Now()))
	if n > 4 {
		t.Errorf("it was taken back and given up %d times", n)
	}
	if err := lab.Heal(); err != nil {
		t.Fatal(err)
	}
	eventually.State(t, lab, 90*time.Second, "the server is taken back for good",
		func(s views.Status) bool { return s.CS[1].Status == "active" && s.Chunks.Healthy == s.Chunks.Total })
	if err := probe.Stop(); err != nil {
		t.Error(err)
	}
}
