package disks_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

// watched is a cluster with one disk.
type watched struct {
	*testing.T
	cluster      *metatest.Cluster
	name, serial string
}

// check reports the result of a new check, and returns whether the cluster then warns.
func (w *watched) check(state metapb.Smart_State, findings ...string) bool {
	w.Helper()
	d := &metapb.Disk{Name: w.name, Serial: w.serial, Smart: &metapb.Smart{State: state, Findings: findings, CheckedUnix: time.Now().Unix()}}
	if _, err := leader.Disks(w.cluster.Leader()).ReportDisks(w.Context(), &metapb.ReportDisksRequest{Host: "a", Disks: []*metapb.Disk{d}}); err != nil {
		w.Fatal(err)
	}
	time.Sleep(5 * time.Second)
	s, err := w.cluster.Leader().Status(w.Context(), &metapb.StatusRequest{Clients: true})
	if err != nil {
		w.Fatal(err)
	}
	warns := slices.ContainsFunc(s.Conditions, func(c *metapb.Condition) bool { return c.Code == "disk-smart" })
	if s.Disks[0].Acknowledged != (state > metapb.Smart_OK && !warns) {
		w.Errorf("the condition is %t for %v", warns, s.Disks[0])
	}
	return warns
}

func (w *watched) acknowledge(disk string, want codes.Code) {
	w.Helper()
	_, err := leader.Disks(w.cluster.Leader()).AcknowledgeDisk(w.Context(), &metapb.AcknowledgeDiskRequest{Host: "a", Disk: disk})
	if status.Code(err) != want {
		w.Fatalf("acknowledge %s: %v, want %v", disk, err, want)
	}
}

func TestAnAcknowledgedWarningReturnsWhenItGetsWorse(t *testing.T) {
	const warn, worn, pending = metapb.Smart_WARN, "91% of the rated endurance is used", "8 pending sectors"
	for name, c := range map[string]struct {
		then func(*watched) bool
		want bool
	}{
		"unchanged":      {func(w *watched) bool { return w.check(warn, pending, worn) }, false},
		"better":         {func(w *watched) bool { return w.check(warn, "1 pending sector", worn) }, false},
		"more wear":      {func(w *watched) bool { return w.check(warn, pending, "92% of the rated endurance is used") }, true},
		"more defects":   {func(w *watched) bool { return w.check(warn, "10 pending sectors", worn) }, true},
		"a new finding":  {func(w *watched) bool { return w.check(warn, pending, worn, "1 reallocated sector") }, true},
		"failing":        {func(w *watched) bool { return w.check(metapb.Smart_FAILING, pending, worn) }, true},
		"another name":   {func(w *watched) bool { w.name = "sdc"; return w.check(warn, pending, worn) }, false},
		"another disk":   {func(w *watched) bool { w.serial = "S2"; return w.check(warn, pending, worn) }, true},
		"another leader": {func(w *watched) bool { w.cluster.Depose(); w.cluster.Lead(); return w.check(warn, pending, worn) }, false},
		"down and up": {func(w *watched) bool {
			return !w.check(warn, "2 pending sectors", worn) && w.check(warn, "3 pending sectors", worn)
		}, true},
		"gone and back": {func(w *watched) bool { return !w.check(metapb.Smart_OK) && w.check(warn, pending) }, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := &watched{t, metatest.New(t), "sda", "S1"}
			defer w.cluster.Close()
			w.cluster.Lead()
			if !w.check(warn, pending, worn) {
				t.Fatal("no warning")
			}
			w.acknowledge("S1", codes.OK)
			if got := c.then(w); got != c.want {
				t.Errorf("%s: the cluster warns: %t", name, got)
			}
		})
	}
}

func TestOnlyAWarningCanBeAcknowledged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &watched{t, metatest.New(t), "sda", ""}
		defer w.cluster.Close()
		w.cluster.Lead()
		w.check(metapb.Smart_OK)
		w.acknowledge("sda", codes.FailedPrecondition)
		w.check(metapb.Smart_FAILING, "spare capacity is low")
		w.acknowledge("/dev/sda", codes.FailedPrecondition)
		w.acknowledge("sdb", codes.NotFound)
		w.acknowledge("", codes.NotFound)
	})
}
