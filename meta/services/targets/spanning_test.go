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
		r.Failures(v, func(c health.Condition) { has = has || c.Code == code })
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

func TestAnOlderNodeNeverServesAMaskedLun(t *testing.T) {
	bubble(t, func(r *registry) {
		n := r.currentNode('a')
		r.start(r.create("t", "10.0.0.1", n.host).Name)
		hide := &targetpb.SetLunRequest{Name: "t", Number: 1, Mask: &targetpb.LunMask{}}
		ok[*targetpb.Target](r)(r.SetLun(background, hide))
		n.features = targetpb.AnyVolume
		n.follow()
		_, err := r.SetLun(background, hide)
		r.want(codes.FailedPrecondition, err)
		if r.is("t", targetpb.Target_FAILED); len(n.got) > 0 {
			t.Errorf("assigned %v", n.got)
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
