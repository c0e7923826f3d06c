package sim

import (
	"context"
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"

	"pstorage/meta/client"
	"pstorage/meta/hapb"
)

const (
	serviceName = "service"
	haNodes     = 3
	// watchInterval is how often it is looked who serves, and who has the address.
	watchInterval = 5 * time.Millisecond
)

var serviceAddress = netip.MustParseAddr("10.0.0.100")

// failover is a stage with nodes that take over a service and its address from each other.
type failover struct {
	*stage
	admin *client.Client
	nodes []*node
	name  string // of the service's resource
}

// withNodes returns a script that begins when one of three nodes serves. All the time, no two may
// serve (R16) or have the address (R17). In the end one has to serve again.
func withNodes(script func(f *failover, serving *node)) func(*stage) {
	return withService(serviceName, (*failover).addResource, script)
}

// withService is withNodes for the resource that add creates.
func withService(name string, add func(*failover), script func(f *failover, serving *node)) func(*stage) {
	return func(s *stage) {
		time.Sleep(voting)
		admin, err := s.metaClient("admin")
		s.need(err)
		defer admin.Close()
		f := &failover{stage: s, admin: admin, name: name}
		for i := range haNodes {
			n := s.newNode(i + 1)
			f.nodes = append(f.nodes, n)
			defer n.kill(true)
			s.need(n.start())
		}
		defer f.watch()()
		f.setUp()
		add(f)
		time.Sleep(2 * time.Second)
		script(f, f.served(nil))
		s.heal()
		if err := s.await(stepTimeout, "the service is served again", f.unserved); err != nil {
			s.wrong("%v", err)
		}
	}
}

func (f *failover) setUp() {
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	ha := hapb.NewHAClient(f.admin)
	for _, n := range f.nodes {
		_, err := ha.Join(ctx, &hapb.JoinRequest{HostId: n.host.name, Name: n.host.name})
		f.need(err)
	}
}

func (f *failover) addResource() {
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	_, err := hapb.NewHAClient(f.admin).SetResource(ctx, &hapb.SetResourceRequest{Create: true, Resource: &hapb.Resource{Name: serviceName,
		Parts: []*hapb.Part{{Part: &hapb.Part_Unit{Unit: serviceName}}, {Part: &hapb.Part_Address{Address: serviceAddress.String()}}}}})
	f.need(err)
}

// who returns the nodes that serve, and those that have the address.
func (f *failover) who() (serve, have []*node) {
	for _, n := range f.nodes {
		serves, has := n.state(serviceAddress)
		if serves {
			serve = append(serve, n)
		}
		if has {
			have = append(have, n)
		}
	}
	return serve, have
}

// watch checks the rules until stop is called.
func (f *failover) watch() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	watching.Go(func() {
		for ; ctx.Err() == nil && !f.hasFound(); time.Sleep(watchInterval) {
			switch serve, have := f.who(); {
			case len(serve) > 1:
				f.wrong("%s and %s serve at the same time", serve[0].host.name, serve[1].host.name)
			case len(have) > 1:
				f.wrong("%s and %s have the address at the same time", have[0].host.name, have[1].host.name)
			}
		}
	})
	return func() {
		cancel()
		watching.Wait()
	}
}

func (f *failover) unserved() string {
	if serve, have := f.who(); len(serve) != 1 || len(have) != 1 || serve[0] != have[0] {
		return "no node has both the service and its address"
	}
	return ""
}

// served waits until another node than this one serves, and returns it.
func (f *failover) served(not *node) (serving *node) {
	f.until("another node serves", func() bool {
		for _, n := range f.nodes {
			if serves, has := n.state(serviceAddress); serves && has && n != not {
				serving = n
			}
		}
		return serving != nil
	})
	time.Sleep(time.Second)
	return serving
}

// move asks for a planned move. Faults may keep it from coming about.
func (f *failover) move() {
	ctx, cancel := context.WithTimeout(context.Background(), longOutage)
	defer cancel()
	_, err := hapb.NewHAClient(f.admin).Move(ctx, &hapb.MoveRequest{Name: f.name})
	f.trace.logf("admin", "move: %v", err)
}

// cutOffNode: the node that serves reaches no metadata server any more. Perhaps another one of them
// leads from that moment on.
func cutOffNode(newLeader bool) func(*stage) {
	return withNodes(func(f *failover, n *node) {
		f.part(n.host.name, f.metaNames(), true)
		if newLeader {
			f.newLeader()
		}
		f.served(n)
	})
}

// hangingNode: the daemon that serves is stopped, and its kernel goes on.
var hangingNode = withNodes(func(f *failover, n *node) {
	defer n.pause()()
	f.served(n)
})

// restartedNode: the first order that a restarted daemon gets is to hand the service over.
var restartedNode = withNodes(func(f *failover, n *node) {
	n.kill(false)
	var moving sync.WaitGroup
	defer moving.Wait()
	moving.Go(f.move)
	time.Sleep(300 * time.Millisecond)
	f.need(n.start())
	f.served(n)
})

// failingNodes: nodes and metadata servers fail as the seed says, while the service is moved by
// plan.
var failingNodes = withNodes(failAtRandom)

func failAtRandom(f *failover, _ *node) {
	end := time.Now().Add(runTime)
	var all sync.WaitGroup
	defer all.Wait()
	again := func(do func(*rand.Rand)) {
		r := rand.New(rand.NewPCG(f.rand.Uint64(), 1))
		all.Go(func() {
			for time.Now().Before(end) {
				within(r, time.Millisecond, longOutage)
				do(r)
			}
		})
	}
	for _, n := range f.nodes {
		again(func(r *rand.Rand) { f.breakNode(r, n) })
	}
	again(func(r *rand.Rand) { MetaFaults[r.IntN(len(MetaFaults))].happen(f.Sim, r) })
	again(func(*rand.Rand) { f.move() })
}

// breakNode does something to a node, if it serves and else now and then, and ends that again.
func (f *failover) breakNode(r *rand.Rand, n *node) {
	if serves, _ := n.state(serviceAddress); !serves && r.IntN(3) > 0 {
		return
	}
	switch kind := r.IntN(4); kind {
	case 0:
		f.isolateMachine(r, n.host.name, longOutage)
	case 1:
		defer n.pause()()
		within(r, 100*time.Millisecond, longOutage)
	default:
		n.kill(kind == 2)
		within(r, time.Millisecond, outageOf(r))
		f.must(n.start())
	}
}
