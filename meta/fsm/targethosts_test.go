package fsm

import (
	"slices"
	"testing"

	"pstorage/meta/fsm/fsmpb"
)

func TestFixedPortalsFollowTheirHosts(t *testing.T) {
	b := newBench(t)
	b.level(t, SANLevel)
	mustDo(t, b, &fsmpb.SetHost{Host: &fsmpb.Host{Id: "b", Name: "second"}})
	for _, name := range []string{"t", "u"} {
		mustDo(t, b, &fsmpb.CreateTarget{Target: &fsmpb.Target{Name: name, Host: "a", Groups: []*fsmpb.PortGroup{{Id: 2, Preferred: true}},
			Portals: []*fsmpb.Portal{{Address: "10.0.1.1", Group: 1, Host: "a"}, {Address: "10.0.2.1", Group: 2, Host: "b"}}}})
	}
	inactive := b.targetNamed(t, "u")
	inactive.Groups[0].State = maxGroupState
	b.refused(t, &fsmpb.SetTarget{Revision: inactive.Revision, Target: inactive}, ErrInvalid)
	mustDo(t, b, &fsmpb.CreateNode{Path: "/v", Size: 1 << 20})
	b.refused(t, &fsmpb.SetExport{Export: &fsmpb.Export{Name: "v", Path: "/v", Address: "10.0.2.1"}}, ErrExists)
	mustDo(t, b, &fsmpb.SetHost{Host: &fsmpb.Host{Id: "reinstalled", Name: "second"}})
	if x := b.targetNamed(t, "t"); !slices.Equal(HostsOf(x), []string{"a", "reinstalled"}) || len(x.Shared) > 0 {
		t.Errorf("after a reinstallation: %v", x)
	}
	mustDo(t, b, &fsmpb.ForgetHosts{Identities: []string{"reinstalled"}})
	if x := b.targetNamed(t, "t"); len(x.Portals) != 1 {
		t.Errorf("after a removal: %v", x)
	}
	b.resources(t) // checks the state
}
