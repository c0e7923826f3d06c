package sim

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/meta/client"
)

// Scripts about the maintenance and removal of hosts. Each machine runs one daemon.

const (
	// maxPlannedPause is the longest time that a write may take during planned work.
	maxPlannedPause = 2 * time.Second
	// pastOffline is long enough for a server to go offline, and for its replicas to be rebuilt.
	pastOffline = 40 * time.Second
)

func TestHostsAreServicedAndRemoved(t *testing.T) {
	for name, script := range map[string]func(*stage){
		"maintenance of a storage host": servicedStorage, "maintenance of the leader": servicedLeader,
		"maintenance of an HA node": servicedNode, "removal": removedHosts,
	} {
		t.Run(name, func(t *testing.T) {
			for _, seed := range seeds(t, 1) {
				playWithoutFindings(t, seed, script)
			}
		})
	}
}

// operator is an administrator on a machine of its own.
type operator struct {
	*stage
	*admin.Client
	ctx context.Context
}

func (s *stage) newOperator() (o *operator, leave func()) {
	c := admin.New(admin.Config{Root: s.dir, Timeout: stepTimeout, Dial: func(...client.Option) (*admin.Conn, error) {
		return admin.NewConn(s.metaClient("admin"))
	}})
	ctx, cancel := context.WithTimeout(context.Background(), 10*stepTimeout)
	return &operator{s, c, ctx}, func() { cancel(); _ = c.Close() }
}

func (o *operator) startMaintenance(host string) error {
	if _, err := o.SetMaintenance(o.ctx, host, true, admin.MaintenanceOptions{}); err != nil {
		return err
	}
	return o.AwaitMaintenance(o.ctx, host, stepTimeout, nil)
}

func (o *operator) endMaintenance(host string) {
	_, err := o.SetMaintenance(o.ctx, host, false, admin.MaintenanceOptions{})
	o.need(err)
	o.need(o.AwaitResync(o.ctx, host, nil))
}

// startOneOf requests the maintenance of two hosts at once, and returns the one that has got it.
func (o *operator) startOneOf(hosts ...string) int {
	errs := make([]error, len(hosts))
	var both sync.WaitGroup
	for i, host := range hosts {
		both.Go(func() { errs[i] = o.startMaintenance(host) })
	}
	both.Wait()
	winner := slices.Index(errs, nil)
	if winner < 0 || admin.CodeOf(errs[1-winner]) != admin.Refused {
		o.need(fmt.Errorf("exactly one maintenance must be refused: %v", errs))
	}
	return winner
}

func (o *operator) wantHealthy() {
	status, err := o.Status(o.ctx, 0)
	if o.need(err); status.Health != "healthy" {
		o.wrong("the cluster is %s: %+v", status.Health, status.Conditions)
	}
}

// keepsWriting writes a volume's first chunk until stop is called, and reports long pauses.
func (a *actor) keepsWriting() (stop func()) {
	var stopped atomic.Bool
	a.going.Go(func() {
		for ; !stopped.Load(); time.Sleep(250 * time.Millisecond) {
			began := time.Now()
			a.writes(0, few[0])()
			a.flush()
			if took := time.Since(began); took > maxPlannedPause {
				a.s.wrong("a write took %v", took)
			}
		}
	})
	return func() { stopped.Store(true) }
}

func (s *stage) leaderName() string {
	for _, m := range s.mds {
		if server := m.running(); server != nil && server.Leading() {
			return m.name
		}
	}
	return ""
}

// servicedStorage: a host is down for longer than the offline timeout, before and after a change of
// leader. It gets its replica back, and no other server gets one.
func servicedStorage(s *stage) {
	time.Sleep(voting)
	o, leave := s.newOperator()
	defer leave()
	v := s.volumes[0]
	a := s.open(v, nil)
	a.does(a.writes(0, few...))
	before := s.members(v, 0)
	stop := a.keepsWriting()
	defer stop()
	c := before[o.startOneOf(before[0].name, before[1].name)]
	s.kill(c, false)
	time.Sleep(pastOffline)
	s.newLeader()
	time.Sleep(pastOffline)
	if now := s.members(v, 0); len(now) != 2 {
		s.wrong("the chunk has %d replicas during maintenance", len(now))
	}
	s.heal()
	o.endMaintenance(c.name)
	if !s.isMember(v, 0, c) {
		s.wrong("%s has no replica after its resync", c.name)
	}
	stop()
	a.closes()
}

// servicedLeader: leadership leaves a host, and leaves it again after it has won an election.
func servicedLeader(s *stage) {
	time.Sleep(voting)
	o, leave := s.newOperator()
	defer leave()
	a := s.open(s.volumes[0], nil)
	a.does(a.writes(0, few...))
	stop := a.keepsWriting()
	defer stop()
	host := s.leaderName()
	s.need(o.startMaintenance(host))
	for range 3 {
		if now := s.leaderName(); now == host {
			s.wrong("%s leads during its maintenance", host)
		}
		s.newLeader()
		time.Sleep(voting)
		s.heal()
		time.Sleep(2 * voting)
	}
	if err := o.startMaintenance(s.leaderName()); admin.CodeOf(err) != admin.Refused {
		s.wrong("the maintenance of a second metadata server was not refused: %v", err)
	}
	o.endMaintenance(host)
	o.wantHealthy()
	stop()
	a.closes()
}

// servicedNode: a service leaves a node, and does not return while that is in maintenance.
var servicedNode = withNodes(func(f *failover, n *node) {
	o, leave := f.newOperator()
	defer leave()
	f.need(o.startMaintenance(n.host.name))
	if serve, _ := f.who(); len(serve) != 1 || serve[0] == n {
		f.wrong("the service has not moved when the maintenance starts")
	}
	f.newLeader()
	time.Sleep(voting)
	if _, err := o.MoveResource(o.ctx, serviceName, n.host.name, false); admin.CodeOf(err) != admin.Refused {
		f.wrong("the move to a node in maintenance was not refused: %v", err)
	}
	o.endMaintenance(n.host.name)
	_, err := o.MoveResource(o.ctx, serviceName, n.host.name, false)
	f.need(err)
	o.remove(n.host.name, func() {})
	f.served(n)
})

// remove removes a host, and calls meanwhile once the cluster has accepted that.
func (o *operator) remove(host string, meanwhile func()) {
	plan, err := o.PlanRemoveHost(o.ctx, host, false)
	o.need(err)
	o.need(o.RemoveHost(o.ctx, plan))
	meanwhile()
	for _, step := range plan.RemovalSteps() {
		o.need(o.AwaitRemoval(o.ctx, plan, step, nil))
	}
	all, err := o.HostStatuses(o.ctx)
	if o.need(err); slices.ContainsFunc(all, func(h views.HostStatus) bool { return h.Name == host }) {
		o.wrong("%s is still listed: %+v", host, all)
	}
}

// removedHosts: a running and a dead host are removed under load and a change of leader.
func removedHosts(s *stage) {
	time.Sleep(voting)
	o, leave := s.newOperator()
	defer leave()
	v := s.volumes[0]
	a := s.open(v, nil)
	a.does(a.writes(0, few...))
	stop := a.keepsWriting()
	defer stop()
	live, dead := s.members(v, 0)[0], s.members(v, 0)[1]
	o.remove(live.name, func() { s.newLeader(); s.heal() })
	s.kill(live, false)
	s.kill(dead, false)
	time.Sleep(inactive)
	o.remove(dead.name, func() {})
	o.wantHealthy()
	if _, err := o.PlanRemoveHost(o.ctx, s.members(v, 0)[0].name, false); admin.CodeOf(err) != admin.Refused {
		s.wrong("the removal of one of three hosts was not refused: %v", err)
	}
	for _, c := range []*chunkServer{live, dead} { // the run ends with all machines
		s.net.begin(c.name)
		s.need(c.create())
	}
	stop()
	a.closes()
}
