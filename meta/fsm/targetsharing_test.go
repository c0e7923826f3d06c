package fsm

import (
	"strings"
	"testing"

	"pgregory.net/rapid"

	"pstorage/meta/fsm/fsmpb"
)

const sharedResource = TargetResource + "10.0.0.1"

func targetOn(host, name string, addresses ...string) *fsmpb.CreateTarget {
	t := &fsmpb.Target{Name: name, Host: host}
	for _, address := range addresses {
		t.Portals = append(t.Portals, &fsmpb.Portal{Address: address})
	}
	return &fsmpb.CreateTarget{Target: t}
}

// edit returns the command that changes a target.
func (b *bench) edit(t *testing.T, name string, change func(*fsmpb.Target)) *fsmpb.SetTarget {
	x := b.targetNamed(t, name)
	change(x)
	return &fsmpb.SetTarget{Revision: x.Revision, Target: x}
}

func withSharing(t *testing.T) *bench {
	b := withServing(t)
	b.refused(t, targetOn("a", "u", "10.0.0.1"), ErrExists)
	if err := b.change(func(tx *txn) { tx.setLevel(sharingLevel) }); err != nil {
		t.Fatal(err)
	}
	return b
}

func TestTargetsThatShareAnAddressAreOneResource(t *testing.T) {
	b := withSharing(t)
	mustDo(t, b, goes(theTarget, 0, "a", "b"))
	mustDo(t, b, targetOn("a", "u", "10.0.0.1:3261"))
	if got := b.resources(t); got[sharedResource] != "b 1" || len(got) != 1 || b.registeredOn(t, "u") != "b" {
		t.Fatalf("%v", got)
	}
	b.refused(t, goes(theTarget, 1, "b", "a"), ErrUnknownResource)
	b.refused(t, targetOn("b", "w", "10.0.0.1", "10.0.0.2"), ErrExists)
	if _, err := b.do(targetOn("b", "w", "10.0.0.1", "10.0.0.2")); !strings.HasSuffix(err.Error(), "so specify exactly 10.0.0.1") {
		t.Error(err)
	}
	b.refused(t, withParts("r", address("10.0.0.1")), ErrExists)
	mustDo(t, b, b.edit(t, "u", func(x *fsmpb.Target) { x.Enabled = true }))
	if r := must[*fsmpb.Resource](t, b, goes(sharedResource, 1, "b", "a")); r.Settings.Stopped || b.registeredOn(t, "t")+b.registeredOn(t, "u") != "aa" {
		t.Errorf("%v", r)
	}
	b.refused(t, b.edit(t, "t", func(x *fsmpb.Target) { x.Host = "b" }), ErrInUse)
	mustDo(t, b, &fsmpb.DeleteTarget{Name: TargetPrefix + "t", Revision: b.targetNamed(t, "t").Revision})
	if got := b.resources(t); got[sharedResource] != "a 2" || len(got) != 1 {
		t.Errorf("with one target left: %v", got)
	}
	mustDo(t, b, b.edit(t, "u", func(x *fsmpb.Target) { x.Enabled, x.Portals[0].Address = false, "10.0.0.2" }))
	mustDo(t, b, withParts("r", address("10.0.0.1")))
	if got := b.resources(t); got[TargetResource+TargetPrefix+"u"] != "a 0" || len(got) != 2 {
		t.Errorf("after the last target has left: %v", got)
	}
}

func TestWithoutHATargetsShareAnAddressOnOneHost(t *testing.T) {
	b := withSharing(t)
	mustDo(t, b, targetOn("h", "u", "10.0.0.3", "10.0.0.2"))
	b.refused(t, targetOn("a", "w", "10.0.0.2", "10.0.0.3"), ErrExists)
	mustDo(t, b, targetOn("h", "w", "10.0.0.2", "10.0.0.3"))
	mustDo(t, b, b.edit(t, "w", func(x *fsmpb.Target) { x.Host = "b" }))
	if got := b.resources(t); got[TargetResource+"10.0.0.3"] != "b 0" || b.registeredOn(t, "u") != "b" {
		t.Errorf("%v", got)
	}
}

func TestNoCommandsGiveAnAddressToTwoHosts(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		b := withSharing(t)
		defer b.Close()
		for range 40 {
			name := rapid.SampledFrom([]string{"t", "u", "w"}).Draw(r, "target")
			host := rapid.SampledFrom([]string{"", "a", "b", "h"}).Draw(r, "host")
			addresses := rapid.SliceOfN(rapid.SampledFrom([]string{"10.0.0.1", "10.0.0.2"}), 1, 2).Draw(r, "addresses")
			var c any = targetOn(host, name, addresses...)
			_ = b.View(func(v *View) error {
				if x, err := v.Target(TargetPrefix + name); err == nil {
					c = drawChange(r, v, x, c.(*fsmpb.CreateTarget).Target)
				}
				return nil
			})
			_, _ = b.do(c) // many are refused
			if err := b.View((*View).Check); err != nil {
				r.Fatal(err)
			}
		}
	})
}

// drawChange makes a command that gives x something of another target, or deletes it.
func drawChange(r *rapid.T, v *View, x, other *fsmpb.Target) any {
	switch rapid.IntRange(0, 4).Draw(r, "change") {
	case 0:
		x.Host = other.Host
	case 1:
		x.Portals = other.Portals
	case 2:
		x.Enabled = !x.Enabled
	case 3:
		return goes(ResourceOf(x), v.Resource(ResourceOf(x)).GetGeneration(), x.Host, other.Host)
	default:
		return &fsmpb.DeleteTarget{Name: x.Name, Revision: x.Revision}
	}
	return &fsmpb.SetTarget{Revision: x.Revision, Target: x}
}
