package disks

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

func disk(serial string, state metapb.Smart_State, uses ...*metapb.DiskUse) *metapb.Disk {
	d := &metapb.Disk{Name: "sda", Model: "M", Serial: serial, Uses: uses, Smart: &metapb.Smart{State: state, CheckedUnix: time.Now().Unix()}}
	if state > metapb.Smart_OK {
		d.Smart.Findings = []string{"8 pending sectors"}
	}
	return d
}

func use(kind string, server uint64) *metapb.DiskUse {
	return &metapb.DiskUse{Kind: kind, Server: server}
}

func (r *Registry) receive(t *testing.T, host, daemon string, disks ...*metapb.Disk) {
	t.Helper()
	if err := r.Report(&metapb.ReportDisksRequest{Host: host, Daemon: daemon, Disks: disks}); err != nil {
		t.Fatal(err)
	}
}

// said returns the conditions after some time, one a line.
func (r *Registry) said(after time.Duration) (out string) {
	time.Sleep(after)
	for _, c := range r.conditions(nil) {
		out += fmt.Sprintf("%s %s: %s -> %s\n", c.Code, c.Object, health.Describe("", nil, 1, "", c.What), c.Advice)
	}
	return out
}

func TestADiskOfSeveralDaemonsIsOneConditionWithAllItsUses(t *testing.T) {
	var r Registry
	r.receive(t, "a", "csd 2", disk("S1", metapb.Smart_WARN, use("journal", 1026)))
	r.receive(t, "a", "csd 1", disk("S1", metapb.Smart_WARN, use("journal", 1025)))
	r.receive(t, "a", "mdsd", &metapb.Disk{Name: "sda", Uses: []*metapb.DiskUse{use("metadata", 3)}})
	r.receive(t, "b", "csd 1", disk("S2", metapb.Smart_OK, use("chunks", 1027)))
	want := "disk-smart a:sda: has S.M.A.R.T. warnings: 8 pending sectors (M, serial S1, write journal of 1025, write journal of 1026, metadata server 3)" +
		` -> remove its write journals ("pstorage configure-cs -r DIR -d"), move the metadata server ("pstorage disk add DEVICE --metadata")` +
		`, and replace the disk; to keep it in use, run "pstorage disk acknowledge"` + "\n"
	if got := r.said(0); got != want || len(r.List()) != 2 {
		t.Errorf("%d disks, and\n%swant\n%s", len(r.List()), got, want)
	}
}

func TestAWarningOutlastsItsDaemon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Registry
		r.receive(t, "a", "csd", disk("S1", metapb.Smart_WARN))
		r.receive(t, "a", "csd", &metapb.Disk{Name: "sda"})
		r.receive(t, "a", "csd", &metapb.Disk{Name: "sda", Smart: &metapb.Smart{Error: "smartctl does not answer"}})
		if !strings.Contains(r.said(0), "serial S1") {
			t.Error("a restart has ended the warning")
		}
		if r.said(kept) == "" {
			t.Error("the daemon's end has ended the warning")
		}
		if got := r.said(listAge); got != "" || r.count != 0 {
			t.Errorf("%d disks stay for ever: %s", r.count, got)
		}
	})
}

func TestAFailedCheckAfterARestartDoesNotInheritGoodHealth(t *testing.T) {
	var r Registry
	r.receive(t, "a", "csd", disk("S1", metapb.Smart_OK))
	r.receive(t, "a", "csd", &metapb.Disk{Name: "sda"})
	r.receive(t, "a", "csd", &metapb.Disk{Name: "sda", Smart: &metapb.Smart{Error: "smartctl is not responding"}})
	if got := r.List()[0].Smart; got.State != metapb.Smart_UNKNOWN || got.Error == "" {
		t.Error(got)
	}
}

func TestAWarningEndsWhenTheDiskIsReplaced(t *testing.T) {
	for _, daemon := range []string{"csd", "csd in another folder"} {
		synctest.Test(t, func(t *testing.T) {
			var r Registry
			r.receive(t, "a", "csd", disk("S1", metapb.Smart_FAILING))
			time.Sleep(time.Minute)
			r.receive(t, "a", daemon, disk("S2", metapb.Smart_OK))
			if got := r.said(0); got != "" || len(r.List()) != 1 {
				t.Errorf("%s: %v: %s", daemon, r.List(), got)
			}
		})
	}
}

func TestSwitchingChecksOffEndsAWarning(t *testing.T) {
	var r Registry
	r.receive(t, "a", "csd", disk("S1", metapb.Smart_WARN))
	r.receive(t, "a", "csd", &metapb.Disk{Name: "sda"})
	r.receive(t, "a", "csd", &metapb.Disk{Name: "sda", Smart: &metapb.Smart{Off: true}})
	if got := r.said(0); got != "" {
		t.Error(got)
	}
}

func TestASoundDiskHidesNoneOfAHostWithTheSameName(t *testing.T) {
	var r Registry
	r.receive(t, "localhost", "csd 1", disk("S1", metapb.Smart_WARN))
	r.receive(t, "localhost", "csd 2", disk("S2", metapb.Smart_OK))
	if got := r.said(0); !strings.Contains(got, "serial S1") {
		t.Errorf("%q", got)
	}
}

func TestTextsOfFirmwareCommandNoTerminal(t *testing.T) {
	var r Registry
	r.receive(t, "a", "csd", disk("S\x1b[2J\n1", metapb.Smart_WARN))
	if got := r.List()[0].Serial; got != "S [2J 1" {
		t.Errorf("%q", got)
	}
}

func TestReportsAreLimited(t *testing.T) {
	var r Registry
	many := func(n int) (all []*metapb.Disk) {
		for range n {
			all = append(all, &metapb.Disk{})
		}
		return all
	}
	refused := func(what string, disks ...*metapb.Disk) {
		if err := r.Report(&metapb.ReportDisksRequest{Host: "z", Disks: disks}); !errors.Is(err, ErrLimit) {
			t.Errorf("%s: %v", what, err)
		}
	}
	refused("too many at once", many(MaxPerReport+1)...)
	refused("a long text", disk(strings.Repeat("x", maxDiskBytes), metapb.Smart_OK))
	for i := range MaxDisks / 1000 {
		r.receive(t, fmt.Sprint(i), "csd", many(1000)...)
	}
	refused("one too many", many(1)...)
	r.receive(t, "0", "csd", many(1000)...)
}

// load is a disk's model and what it does.
type load struct {
	model     string
	transfers float32
	mb, ms    uint64
}

var usual = load{"M", 100, 10, 8}

// run has each disk reported by a host for some time, and returns the conditions at the end.
func (r *Registry) run(t *testing.T, span time.Duration, loads ...load) (said string) {
	for range span / (5 * time.Second) {
		for i, l := range loads {
			r.receive(t, fmt.Sprint("h", i), "csd", &metapb.Disk{Name: "sda", Model: l.model, Uses: []*metapb.DiskUse{use("chunks", uint64(1025+i))},
				Traffic: &metapb.DiskTraffic{Transfers: l.transfers, Bytes: l.mb << 20, LatencyUs: uint32(l.ms * 1000)}})
		}
		said = r.said(5 * time.Second)
	}
	return said
}

func TestADiskThatIsMuchSlowerThanItsEqualsIsNamedUntilItKeepsUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Registry
		slow := load{"M", 60, 6, 90}
		if got := r.run(t, lasting/2, usual, slow, usual) + r.run(t, lasting/2, usual, usual, usual) + r.run(t, lasting/2, usual, slow, usual); got != "" {
			t.Errorf("after short stalls: %s", got)
		}
		want := "disk-slow h1:sda: is slow: a request takes 90 ms, compared with 8.0 ms on similar disks (M, chunk server 1026)"
		if got := r.run(t, lasting, usual, slow, usual); !strings.HasPrefix(got, want) || strings.Count(got, "\n") != 1 {
			t.Errorf("%s, want %s", got, want)
		}
		idle := load{model: "M"}
		if r.run(t, 10*time.Minute, idle, idle, idle) == "" || r.run(t, lasting/2, usual, usual, usual) == "" {
			t.Error("a pause has ended the condition")
		}
		if got := r.run(t, lasting, usual, usual, usual); got != "" {
			t.Errorf("as fast as the others: %s", got)
		}
	})
}

func TestDisksThatAreSlowerByRightAreNoOutliers(t *testing.T) {
	fast := load{"M", 100, 10, 1}
	for name, loads := range map[string][]load{
		"the target of a rebuild": {usual, usual, {"M", 150, 150, 200}},
		"one with hot chunks":     {usual, usual, {"M", 400, 10, 200}},
		"another model":           {usual, usual, {"N", 100, 10, 200}},
		"one of two":              {usual, {"M", 100, 10, 200}},
		"one that is nearly idle": {usual, usual, usual, {"M", 0.1, 0, 200}},
		"fast enough":             {fast, fast, {"M", 100, 10, 9}},
	} {
		synctest.Test(t, func(t *testing.T) {
			if got := new(Registry).run(t, 3*lasting, loads...); got != "" {
				t.Errorf("%s: %s", name, got)
			}
		})
	}
}
