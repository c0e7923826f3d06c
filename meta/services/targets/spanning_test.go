package targets

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"pstorage/internal/wwid"
	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/targetpb"
)

func (r *registry) currentNode(letter byte) *nodeProcess {
	r.recordSpare(targetpb.SAN)
	n := r.node(letter)
	n.anyVolume, n.features = true, targetpb.SAN
	n.sync()
	return n
}

func portalsOn(nodes ...*nodeProcess) (all []*targetpb.Portal) {
	for _, n := range nodes {
		all = append(all, &targetpb.Portal{Address: fmt.Sprint("10.0.0.", n.host[len(n.host)-1]), Host: n.host})
	}
	return all
}

func (r *registry) span(nodes ...*nodeProcess) {
	ok[*targetpb.Target](r)(r.CreateTarget(background, &targetpb.CreateTargetRequest{Name: "t", Host: "elsewhere", Portals: portalsOn(nodes...)}))
	r.start("t")
	for _, n := range nodes {
		n.follow()
	}
}

func (r *registry) hasCondition(code string) (has bool) {
	_ = r.leader.View(func(v *fsm.View) error {
		r.Failures(v, func(c health.Condition) { has = has || c.Code.String() == code })
		return nil
	})
	return has
}

func TestTheStatusCoversStandbyHosts(t *testing.T) {
	bubble(t, func(r *registry) {
		owner, standby := r.currentNode('a'), r.currentNode('b')
		r.span(owner, standby)
		if got := standby.got[0]; got.Host != owner.host || got.RelayAddress != owner.host+":1" || r.hasCondition("target-standby-down") {
			t.Errorf("%v", got)
		}
		standby.connect(testTarget, "iqn.one")
		if !r.stop("t", false).Connected || !r.hasCondition("target-no-active-path") || !r.hasCondition("target-no-failover") {
			t.Error("an initiator with only a standby path, or the lack of high availability, goes unnoticed")
		}
		time.Sleep(silentAfter)
		owner.sync()
		if status, x := r.status("t"); status != targetpb.Target_RUNNING || x.Portals[0].Down || !x.Portals[1].Down || !r.hasCondition("target-standby-down") {
			t.Errorf("%v", x)
		}
	})
}

func TestMissingPathsAreKnownForEachHost(t *testing.T) {
	bubble(t, func(r *registry) {
		a, b, c := r.currentNode('a'), r.currentNode('b'), r.currentNode('c')
		r.span(a, b, c)
		for n, initiators := range map[*nodeProcess][]string{a: {"x", "y"}, b: {"x", "x"}, c: {"y", "x"}} {
			for _, name := range initiators {
				n.serves[testTarget].Sessions = append(n.serves[testTarget].Sessions, &targetpb.Session{Initiator: name})
			}
			n.sync()
		}
		check := func(want string) {
			_ = r.leader.View(func(v *fsm.View) error {
				missing := r.MissingPaths(v.Targets())[fsm.TargetResource+testTarget]
				if got := fmt.Sprint(missing["id-"+a.host], missing["id-"+b.host], missing["id-"+c.host]); got != want {
					t.Errorf("got %s, want %s", got, want)
				}
				return nil
			})
		}
		check("[] [y] []")
		time.Sleep(silentAfter)
		b.sync()
		c.sync()
		check("[x y] [y] []")
	})
}

func TestPortalsChangeOnlineWithoutReusingAGroup(t *testing.T) {
	bubble(t, func(r *registry) {
		a, b, c := r.currentNode('a'), r.currentNode('b'), r.currentNode('c')
		r.span(a, b)
		for _, portals := range [][]*targetpb.Portal{portalsOn(b, c), portalsOn(a, r.node('x')), {{Address: "10.0.0.1"}}} {
			_, err := r.SetTarget(background, &targetpb.SetTargetRequest{Name: "t", Portals: portals})
			r.want(codes.FailedPrecondition, err)
		}
		x := ok[*targetpb.Target](r)(r.SetTarget(background, &targetpb.SetTargetRequest{Name: "t", Portals: portalsOn(c, a)}))
		if b.sync(); x.Portals[0].Group != 3 || x.Portals[1].Group != 1 || len(b.got) > 0 {
			t.Errorf("%v; the removed host has %v", x, b.got)
		}
	})
}

func TestOnlyVolumesCreatedAfterTheLastUpgradeGetTheNewWWID(t *testing.T) {
	bubble(t, func(r *registry) {
		n := r.currentNode('a')
		n.features = targetpb.AnyVolume
		n.sync()
		before := r.create("t", "10.0.0.1", n.host).Luns[0].Serial
		n.features = targetpb.SAN
		n.sync()
		x := ok[*targetpb.Target](r)(r.AddLun(background, &targetpb.AddLunRequest{Name: "t", Number: 2, Size: 1 << 20}))
		if wwid.IsMarked([16]byte(before)) || !bytes.Equal(x.Luns[0].Serial, before) || !wwid.IsMarked([16]byte(x.Luns[1].Serial)) {
			t.Errorf("the first LUN had %x; now %v", before, x.Luns)
		}
	})
}

func TestOpeningALunDoesNotLockItsGroupOut(t *testing.T) {
	bubble(t, func(r *registry) {
		n := r.currentNode('a')
		r.create("t", "10.0.0.1", n.host)
		for _, user := range []string{"target", "group"} {
			ok[*targetpb.Account](r)(r.CreateAccount(background, &targetpb.AccountRequest{User: user, Secret: []byte("secret of the " + user)}))
		}
		ok[*targetpb.HostGroup](r)(r.SetHostGroup(background, &targetpb.SetHostGroupRequest{Name: "g", Create: true, Account: new("group")}))
		ok[*targetpb.Target](r)(r.SetTarget(background, &targetpb.SetTargetRequest{Name: "t", Account: new("target")}))
		mask := &targetpb.LunMask{Groups: []*targetpb.GroupAccess{{Name: "g"}}}
		ok[*targetpb.Target](r)(r.SetLun(background, &targetpb.SetLunRequest{Name: "t", Number: 1, Mask: mask}))
		r.start("t")
		n.follow()
		for i, account := range []string{"group", "target"} {
			n.serves[testTarget].Sessions = []*targetpb.Session{{Account: account}}
			n.sync()
			_, err := r.SetLun(background, &targetpb.SetLunRequest{Name: "t", Number: 1, Unmask: true})
			r.want([]codes.Code{codes.FailedPrecondition, codes.OK}[i], err)
		}
	})
}
