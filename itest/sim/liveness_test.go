package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestTheCoreKeepsServingThroughPermanentFaults(t *testing.T) {
	faults := slices.Concat(ServerFaults, PowerFaults, NetworkFaults, MetaFaults, ClientFaults)
	for _, seed := range seeds(t, 10) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			report(t, seed, Run(t, Options{Seed: seed, Faults: faults, Time: 15 * time.Second, Liveness: true, Journals: seed%2 == 0, Packs: seed%5 == 0}))
		})
	}
}

func TestAServiceFailsOverToTheCoreThroughPermanentFaults(t *testing.T) {
	for _, seed := range seeds(t, 3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { playWithoutFindings(t, seed, withNodes(failForGood)) })
	}
}

var permanentNodeFaults = []permanentFault[*node]{
	{faultDead, func(_ *casualties, n *node) { n.kill(true) }},
	{faultDead, func(_ *casualties, n *node) { n.kill(false) }},
	{"keeps crashing", func(c *casualties, n *node) {
		c.repeat(func(r *rand.Rand) {
			n.kill(r.IntN(2) == 0)
			within(r, time.Millisecond, longOutage)
			c.s.must(n.start())
		})
	}},
}

// failForGood runs random faults. Then the serving node fails for good, and so does the next one.
func failForGood(f *failover, first *node) {
	failAtRandom(f, first)
	f.heal()
	c := f.chooseCasualties(f.rand)
	c.servers = nil // the service uses no volume
	defer c.repair()
	for round := range len(f.nodes) - 1 {
		f.awaitService(c)
		if serve, _ := f.who(); c.faults[serve[0].host.name] == "" {
			chooseFault(c, serve[0].host.name, serve[0], permanentNodeFaults)()
		}
		if round == 0 {
			c.strike()
		}
		for end := time.Now().Add(pauseLimit); time.Now().Before(end); time.Sleep(time.Second) {
			f.awaitService(c)
		}
	}
}

func (f *failover) awaitService(c *casualties) {
	f.within(pauseLimit, fmt.Sprint("a node serves despite ", c.faults), func() bool { return f.unserved() == "" })
}
