package sim

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/meta/fsm"
)

// casualties are the machines outside the healthy core. Their faults stay until repair is called.
type casualties struct {
	s    *Sim
	rand *rand.Rand

	servers  []*chunkServer
	mds      []*mds
	faults   map[string]string // by machine: the name of its fault
	blackout bool

	repaired chan struct{}
	running  sync.WaitGroup // faults that keep acting
}

// A permanentFault breaks a machine for good.
type permanentFault[M any] struct {
	name   string
	strike func(*casualties, M)
}

const (
	faultDead     = "is dead"
	faultFullDisk = "has a nearly full disk"
	faultDeadDisk = "has a dead disk"
	faultSlowDisk = "has a slow disk"
)

// tinyMTU is smaller than the segments to which the metadata servers limit their connections.
const tinyMTU = 1000

// linkFaults can affect any machine.
var linkFaults = []permanentFault[string]{
	{"is stopped", func(c *casualties, name string) { c.s.net.freeze(name, true) }},
	{"is cut off", func(c *casualties, name string) { c.impair(name, anyMachine, impairment{cut: true}) }},
	{"is cut off from metadata servers", func(c *casualties, name string) { c.impair(name, isMDS, impairment{cut: true}) }},
	{"is cut off from chunk servers", func(c *casualties, name string) { c.impair(name, isChunkServer, impairment{cut: true}) }},
	{"is cut off from clients", func(c *casualties, name string) { c.impair(name, isClient, impairment{cut: true}) }},
	{"drops all but small packets", func(c *casualties, name string) { c.impair(name, anyMachine, impairment{mtu: tinyMTU}) }},
	{"has a slow link", func(c *casualties, name string) {
		c.impair(name, anyMachine, impairment{delay: time.Duration(c.rand.Int64N(int64(2 * time.Second)))})
	}},
}

var permanentServerFaults = []permanentFault[*chunkServer]{
	{faultDead, func(c *casualties, cs *chunkServer) { c.s.end(cs, true) }},
	{faultDead, func(c *casualties, cs *chunkServer) { c.s.end(cs, false) }},
	{faultFullDisk, func(c *casualties, cs *chunkServer) { c.s.fill(c.rand, cs) }},
	{faultDeadDisk, (*casualties).failDisk},
	{faultSlowDisk, func(c *casualties, cs *chunkServer) { cs.slow.set(time.Duration(1 + c.rand.Int64N(int64(longOutage)))) }},
	{"has a wrong MTU", func(c *casualties, cs *chunkServer) { // connections of metadata servers use small segments
		c.impair(cs.name, func(peer string) bool { return !isMDS(peer) }, impairment{mtu: narrowMTU})
	}},
	{"keeps crashing", func(c *casualties, cs *chunkServer) {
		c.repeat(func(r *rand.Rand) { c.s.outage(r, cs, false, shortOutage) })
	}},
}

var permanentMetaFaults = []permanentFault[*mds]{
	{faultDead, func(_ *casualties, m *mds) { m.stop() }},
}

func anyMachine(string) bool         { return true }
func isMDS(name string) bool         { return strings.HasPrefix(name, "mds") }
func isChunkServer(name string) bool { return strings.HasPrefix(name, "cs") }
func isClient(name string) bool      { return !isMDS(name) && !isChunkServer(name) }

// chooseCasualties selects the machines outside the core. The core has a quorum of the metadata
// servers, and enough chunk servers to read and write every chunk.
func (s *Sim) chooseCasualties(r *rand.Rand) *casualties {
	c := &casualties{s: s, rand: r, faults: map[string]string{}, repaired: make(chan struct{})}
	if r.IntN(3) > 0 {
		aMDS(func(_ *Sim, _ *rand.Rand, m *mds) { c.mds = append(c.mds, m) })(s, r)
	}
	const minCore = 2 // the highest minimum of a volume
	wanted := 1 + r.IntN(len(s.servers)-minCore)
	for _, i := range r.Perm(len(s.servers)) {
		if more := append(slices.Clone(c.servers), s.servers[i]); len(more) <= wanted && s.survivesWithout(more) {
			c.servers = more
		}
	}
	return c
}

// survivesWithout reports whether the other servers have a usable replica of every chunk, and
// enough shards of every pack. Before it notices a fault, the leader may complete a move, and
// remove any surplus replica.
func (s *Sim) survivesWithout(servers []*chunkServer) bool {
	inCore := func(held []holding) int {
		return len(slices.DeleteFunc(slices.Clone(held), func(h holding) bool {
			return slices.ContainsFunc(servers, func(c *chunkServer) bool { return c.id == h.on.server })
		}))
	}
	_, shards := s.holdings()
	survives := true
	for k, held := range s.observe().replicas {
		survives = survives && inCore(held) > 0
		s.view(func(v *fsm.View) {
			if norm := int(v.Node(k.File).GetOwn().GetNorm()); norm > 0 { // an encoding raises it only for a while
				var c fsm.Chunk
				v.Chunk(k, &c)
				survives = survives && inCore(held) > len(held)+len(c.Syncing)-norm
			}
			for _, p := range v.Packs().Of(k) {
				held, _ := packShards(p, shards)
				survives = survives && inCore(held) >= len(p.Shards)-int(p.Identity.Parity)
			}
		})
	}
	return survives
}

// strike gives each casualty a fault, all at the same time.
func (c *casualties) strike() {
	var all []func()
	for _, cs := range c.servers {
		all = append(all, chooseFault(c, cs.name, cs, permanentServerFaults))
	}
	for _, m := range c.mds {
		all = append(all, chooseFault(c, m.name, m, permanentMetaFaults))
	}
	for _, strike := range all {
		strike()
	}
}

// chooseFault selects one of a machine's own faults or a fault of its link.
func chooseFault[M any](c *casualties, name string, machine M, own []permanentFault[M]) (strike func()) {
	i := c.rand.IntN(len(own) + len(linkFaults))
	if i < len(own) {
		c.note(name, own[i].name)
		return func() { own[i].strike(c, machine) }
	}
	f := linkFaults[i-len(own)]
	c.note(name, f.name)
	return func() { f.strike(c, name) }
}

func (c *casualties) note(name, fault string) {
	c.s.trace.logf("sim", "for good: %s %s", name, fault)
	c.faults[name] = fault
}

// cutPower cuts the power of all servers. Only the core starts again.
func (c *casualties) cutPower() {
	c.blackout = true
	c.s.trace.logf("sim", "the power fails")
	var all sync.WaitGroup
	c.s.look()
	for _, cs := range c.s.servers {
		all.Go(func() { c.s.end(cs, true) })
	}
	all.Wait()
	for _, m := range c.s.mds {
		m.stop()
	}
	within(c.rand, time.Second, longOutage)
	for _, m := range c.s.mds {
		if slices.Contains(c.mds, m) {
			c.note(m.name, faultDead)
		} else {
			c.s.must(m.start())
		}
	}
	for _, cs := range c.s.servers {
		if slices.Contains(c.servers, cs) {
			c.note(cs.name, faultDead)
		} else {
			c.s.must(cs.back())
		}
	}
}

// impair impairs a machine's links to its peers, in one direction or both.
func (c *casualties) impair(name string, peer func(string) bool, how impairment) {
	direction := c.rand.IntN(3)
	how.affects = func(from, to string) bool {
		return from != to && (direction != 0 && from == name && peer(to) || direction != 1 && to == name && peer(from))
	}
	c.s.net.impair(how)
}

// failDisk makes every operation of a disk fail, while its server keeps running.
func (c *casualties) failDisk(cs *chunkServer) {
	c.s.diskFaults.Store(true)
	c.s.losePower(cs.id, func() { cs.disk.Fails(func(disktest.Step) error { return disk.ErrIO }) })
}

// repeat injects a fault again a few seconds after each recovery.
func (c *casualties) repeat(fault func(*rand.Rand)) {
	r := rand.New(rand.NewPCG(c.rand.Uint64(), 1))
	c.running.Go(func() {
		for !isClosed(c.repaired) {
			fault(r)
			within(r, time.Millisecond, longOutage)
		}
	})
}

// has reports whether any casualty has a fault.
func (c *casualties) has(fault string) bool {
	for _, f := range c.faults {
		if f == fault {
			return true
		}
	}
	return false
}

// repair ends all faults. It restarts the servers that were impaired, as the status advises.
func (c *casualties) repair() {
	c.s.trace.logf("sim", "the permanent faults are repaired")
	close(c.repaired)
	c.running.Wait()
	for _, cs := range c.servers {
		if cs.server != nil {
			c.s.end(cs, c.faults[cs.name] == faultDeadDisk)
		}
	}
	c.s.heal()
}
