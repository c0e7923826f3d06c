package sim

import (
	"context"
	"net/netip"
	"path/filepath"
	"time"

	"pstorage/blockstore"
	"pstorage/ha/agent"
	"pstorage/meta/fsm"
	"pstorage/meta/hapb"
	"pstorage/meta/leader"
	"pstorage/meta/targetpb"
)

// joins has an actor's machine take part in high availability. leave ends that without a word, so
// that the machine loses its lease.
func (s *stage) joins(a *actor) (leave func()) {
	name := a.p.host.name
	node := hapb.NewHAClient(a.p.meta)
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	_, err := node.Join(ctx, &hapb.JoinRequest{HostId: name, Name: name})
	s.need(err)
	_, _, client := a.dev.(*blockstore.Volume).Lease()
	attending := agent.New(agent.Config{HA: node, Lease: a.p.store.NodeLease(), Logger: s.trace.logger(name), Records: agent.Directory(filepath.Join(s.dir, name)),
		Hello: &hapb.Hello{HostId: name, Name: name, Place: name, Client: client[:], Incarnation: a.p.host.incarnation, Features: uint32(targetpb.Current)},
		Links: func([]netip.Addr) *hapb.Links { return &hapb.Links{} }, Load: func() *hapb.Load { return &hapb.Load{} }})
	attending.Start()
	s.until("the leader knows that the volumes end with the node", func() (yes bool) {
		s.view(func(v *fsm.View) { yes = len(v.ServingNode(name).GetAttendance().GetClient()) > 0 })
		return yes
	})
	return func() { attending.Stop(context.Background()) }
}

// silentNode: a node's daemon attends the leader no more, while its volumes' leases are renewed. So
// the next holder need not wait for these. Then the node is cut off, together with a replica.
func silentNode(s *stage) {
	v := s.volumes[0]
	time.Sleep(voting)
	last := s.prepared(v, 2)
	a := s.open(v, last)
	a.does(a.reads(0, few...))
	leave := s.joins(a)
	a.does(a.reads(0, few...))
	leave()
	time.Sleep(leader.NodeLease)
	s.part(a.p.host.name, s.metaNames(), true)
	s.part(last.name, append(s.metaNames(), s.next()), true)
	b := s.open(v, nil)
	b.does(b.writes(0, few...))
	a.starts(a.reads(0, few...))
	b.leave()
}
