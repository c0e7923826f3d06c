package fsm

import (
	"fmt"
	"strings"
	"testing"

	"pstorage/itest/harness/effort"
	"pstorage/meta/fsm/fsmpb"
)

func hostOf(id, name string) *fsmpb.SetHost {
	return &fsmpb.SetHost{Host: &fsmpb.Host{Id: id, Name: name, Place: "p", Address: "10.0.0.1"}}
}

// registeredOn tells which host a target is on.
func (b *bench) registeredOn(t *testing.T, name string) (host string) {
	t.Helper()
	err := b.View(func(v *View) error {
		target, err := v.Target(TargetPrefix + name)
		host = target.GetHost()
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return host
}

func TestAHostKeepsItsTargetsWhateverItIsCalled(t *testing.T) {
	b := newBench(t)
	b.level(t, hostLevel)
	for i, host := range []string{"n", "n", "other", ""} {
		must[*fsmpb.Target](t, b, &fsmpb.CreateTarget{Target: &fsmpb.Target{Name: fmt.Sprint("t", i),
			Host: host, Portals: []*fsmpb.Portal{{Address: fmt.Sprint("10.0.0.", i+1)}}}})
	}
	want := func(hosts ...string) {
		t.Helper()
		for i, host := range hosts {
			if got := b.registeredOn(t, fmt.Sprint("t", i)); got != host {
				t.Errorf("target %d is on %q, want %q", i, got, host)
			}
		}
	}
	mustDo(t, b, hostOf("1", "n")) // registered by name by an earlier version
	want("1", "1", "other", "")
	mustDo(t, b, hostOf("1", "renamed"))
	want("1", "1", "other", "")
	mustDo(t, b, hostOf("2", "n")) // another has the old name
	want("1", "1", "other", "")
	mustDo(t, b, hostOf("2", "renamed")) // both are known: none is in the place of the other
	want("1", "1", "other", "")
	mustDo(t, b, hostOf("3", "renamed")) // a host that was recreated
	want("3", "3", "other", "")
	for _, c := range []*fsmpb.SetHost{{}, hostOf("", "n"), hostOf("4", ""), hostOf(strings.Repeat("x", MaxHost+1), "n")} {
		b.refused(t, c, ErrInvalid)
	}
}

func TestHostsWithoutTargetsAreForgotten(t *testing.T) {
	effort.Sequential(t)
	b := newBench(t)
	b.level(t, hostLevel)
	must[*fsmpb.Target](t, b, &fsmpb.CreateTarget{Target: &fsmpb.Target{Name: "t0", Host: "n0", Portals: []*fsmpb.Portal{{Address: "10.0.0.1"}}}})
	for i := range maxHosts + 2 {
		mustDo(t, b, hostOf(fmt.Sprintf("%04d", i), fmt.Sprint("n", i)))
	}
	err := b.View(func(v *View) error {
		if len(v.Hosts()) != maxHosts || v.Host("0000") == nil || v.Host("0001") != nil || v.HostNamed("n3") == nil {
			t.Errorf("%d hosts are left", len(v.Hosts()))
		}
		return v.Check()
	})
	if err != nil {
		t.Error(err)
	}
}
