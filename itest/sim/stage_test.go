package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/blockstore"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/store"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// stage runs a script: it has the cluster, and the clients that the script opens. If a step does
// not come about, the script ends. That is a failure of the test, not a finding of the run.
type stage struct {
	*Sim
	actors []*actor
}

// wants sets how many replicas a volume should have, and how many its writes need.
func (s *stage) wants(v *volume, norm, least uint32) {
	admin, err := s.metaClient("admin")
	s.need(err)
	defer admin.Close()
	_, err = admin.SetAttributes(context.Background(), &metapb.SetAttributesRequest{Path: v.path,
		Attributes: attributes(norm, least)})
	s.need(err)
}

// holds reports whether a server has a replica of a volume's first chunk.
func (s *stage) holds(c *chunkServer, v *volume) (yes bool) {
	c.store.Inventory(func(r store.Replica) bool {
		yes = yes || r.ID.Index == 0 && s.volumeOf(r.ID.File) == v
		return true
	})
	return yes
}

// serves reports whether a server takes its replica of a volume's first chunk as in sync.
func (s *stage) serves(c *chunkServer, v *volume) (yes bool) {
	c.store.Inventory(func(r store.Replica) bool {
		yes = yes || r.ID.Index == 0 && s.volumeOf(r.ID.File) == v && r.State == store.InSync
		return true
	})
	return yes
}

// steady leaves less to chance: a power loss always loses all unsynced data, and no replica is
// moved to balance the servers.
func (s *stage) steady() {
	for _, c := range s.servers {
		c.disk.Forgets(true)
	}
	admin, err := s.metaClient("admin")
	s.need(err)
	defer admin.Close()
	_, err = admin.SetConfig(context.Background(), &metapb.SetConfigRequest{Set: map[string]string{"mds.wd.rebalance": "0"}})
	s.need(err)
}

// unplayable is the panic of a step that does not come about.
type unplayable struct{ error }

// inactive is longer than a machine must be silent until the metadata servers take it as down.
const inactive = 7 * time.Second

// known is longer than the metadata servers take to learn that a server has lost power.
const known = knownLate + time.Second

// voting is longer than it takes until all metadata servers have a vote.
const voting = 5 * time.Second

// stepTimeout is the most virtual time that a step may take.
const stepTimeout = time.Minute

// directed returns a function that runs a script in a simulation. It sets err if a step does not
// come about.
func directed(script func(*stage), err *error) func(*Sim) {
	return func(sim *Sim) {
		s := &stage{Sim: sim}
		defer func() {
			switch r := recover().(type) {
			case nil:
			case unplayable:
				*err = fmt.Errorf("%w; the last events:\n%s", r.error, s.trace)
			default:
				panic(r)
			}
			s.heal()
			for _, a := range s.actors {
				a.leave()
			}
		}()
		s.steady()
		script(s)
	}
}

func (s *stage) need(err error) {
	if err != nil {
		s.trace.logf("script", "does not come about: %v", err)
		panic(unplayable{err})
	}
}

// until waits until reached returns true.
func (s *stage) until(what string, reached func() bool) { s.within(stepTimeout, what, reached) }

// within is until with another timeout.
func (s *stage) within(timeout time.Duration, what string, reached func() bool) {
	for end := time.Now().Add(timeout); !reached(); time.Sleep(10 * time.Millisecond) {
		if s.hasFound() || time.Now().After(end) {
			s.need(fmt.Errorf("not within %v: %s\n%s", timeout, what, s.inventory()))
		}
	}
}

// record returns what the metadata servers know about a chunk.
func (s *stage) record(v *volume, index uint32) fsm.Chunk {
	s.look()
	for k, rec := range s.records() {
		if k.Index == index && s.volumeOf(k.File) == v {
			return rec
		}
	}
	return fsm.Chunk{}
}

// members returns the servers with a replica of a chunk that is in sync.
func (s *stage) members(v *volume, index uint32) (list []*chunkServer) {
	for _, id := range s.record(v, index).Insync {
		list = append(list, s.servers[slices.IndexFunc(s.servers, func(c *chunkServer) bool { return c.id == id })])
	}
	return list
}

func (s *stage) isMember(v *volume, index uint32, c *chunkServer) bool {
	return slices.Contains(s.record(v, index).Insync, c.id)
}

// part cuts a machine off from others, in both directions, or connects them again.
func (s *stage) part(one string, others []string, on bool) {
	s.net.isolate(one, others, true, true, on)
}

func (s *stage) metaNames() (names []string) {
	for _, m := range s.mds {
		names = append(names, m.name)
	}
	return names
}

// hold keeps everything that an actor sends to these servers in the network, until letGo is called
// or the actor's machine loses power.
func (s *stage) hold(a *actor, servers ...*chunkServer) {
	for _, c := range servers {
		s.net.cut(a.p.host.name, c.name, true)
	}
}

func (s *stage) letGo(a *actor, servers ...*chunkServer) {
	for _, c := range servers {
		s.net.cut(a.p.host.name, c.name, false)
	}
}

// prepared writes a volume's first chunk, closes the volume clean, and returns one of the chunk's
// servers.
func (s *stage) prepared(v *volume, which int) *chunkServer {
	a := s.open(v, nil)
	a.does(a.writes(0, few...))
	a.closes()
	return s.members(v, 0)[which]
}

// isUp reports whether the metadata servers have admitted a server.
func (s *stage) isUp(c *chunkServer) bool {
	admin, err := s.metaClient("admin")
	s.need(err)
	defer admin.Close()
	reply, err := admin.Status(context.Background(), &metapb.StatusRequest{})
	s.need(err)
	return slices.ContainsFunc(reply.Servers, func(m *metapb.Server) bool { return m.Id == c.id && m.State == metapb.Server_ACTIVE })
}

// rotAt damages a block of a replica of a volume's first chunk.
func (s *stage) rotAt(c *chunkServer, v *volume, b int64) {
	if !s.rotChunk(c, b, func(k fsm.ChunkKey) bool { return k.Index == 0 && s.volumeOf(k.File) == v }) {
		s.need(fmt.Errorf("%s has no file of the chunk", c.name))
	}
}

// rotChunk damages a block in a server's first file of a wanted chunk, and reports whether it has
// such a file.
func (s *stage) rotChunk(c *chunkServer, b int64, wanted func(fsm.ChunkKey) bool) bool {
	for _, name := range c.files(c.dir + "/store/chunks") {
		if k, is := chunkOf(name); !is || !wanted(k) {
			continue
		}
		f, err := c.disk.Open(name)
		s.need(err)
		_, err = f.WriteAt([]byte{0xaa}, dataAt(b)+9)
		s.need(errors.Join(err, f.Close()))
		return true
	}
	return false
}

// kill kills a server's process, or with power its machine, between two operations of its disk.
func (s *stage) kill(c *chunkServer, power bool) {
	if power {
		s.losePower(c.id, func() { c.stop(true) })
		return
	}
	c.stop(false)
}

// next returns the name of the next client's machine.
func (s *stage) next() string { return fmt.Sprintf("client%d", len(s.actors)+1) }

// newLeader makes the leading metadata server hand over and stop.
func (s *stage) newLeader() {
	for _, m := range s.mds {
		if server := m.running(); server.Leading() {
			_ = server.Close()
			m.stop()
			return
		}
	}
	s.need(errors.New("nobody leads"))
}

// killLeader kills the leading metadata server, and starts it again.
func (s *stage) killLeader() {
	for _, m := range s.mds {
		if m.running().Leading() {
			m.stop()
			time.Sleep(voting)
			s.need(m.start())
			time.Sleep(voting)
			return
		}
	}
}

// failOnce makes the next such operation on a server's chunk files fail.
func (s *stage) failOnce(c *chunkServer, op disktest.Op) {
	var failed atomic.Bool
	c.disk.Fails(func(step disktest.Step) error {
		if _, is := chunkOf(step.Name); is && step.Op == op && !failed.Swap(true) {
			return disk.ErrIO
		}
		return nil
	})
}

// lacks kills a server's process. It leaves the metadata servers time to notice before the server's
// replicas are dropped. So they know that it is away, and wait for it.
func (s *stage) lacks(c *chunkServer) {
	s.kill(c, false)
	time.Sleep(time.Second)
}

// actor is a client process with an open volume. It does what the script says.
type actor struct {
	*user
	s     *stage
	going sync.WaitGroup
	left  bool
}

// open starts a client process and opens a volume. near is the server that it reads from first, if
// any.
func (s *stage) open(v *volume, near *chunkServer) *actor {
	host := s.newClientHost(len(s.actors) + 1)
	if near != nil {
		host.near = near.name
	}
	return s.openOn(host, v)
}

// openOn starts a process on a new machine, and opens a volume.
func (s *stage) openOn(host *clientHost, v *volume) *actor {
	p, err := host.begin()
	s.need(err)
	a := &actor{user: &user{p: p, v: v}, s: s}
	s.actors = append(s.actors, a)
	s.clients = append(s.clients, host)
	u, err := p.open(v.path, stepTimeout, blockstore.OpenOptions{})
	s.need(err)
	a.user = u
	return a
}

// starts sends requests without waiting for the results. After a moment they have got as far as
// they can.
func (a *actor) starts(requests ...func()) {
	for _, r := range requests {
		a.going.Go(r)
	}
	time.Sleep(time.Second / 2)
}

// does sends requests one after the other, and waits for each.
func (a *actor) does(requests ...func()) {
	for _, r := range requests {
		done := make(chan struct{})
		a.going.Go(func() {
			r()
			close(done)
		})
		select {
		case <-done:
		case <-time.After(stepTimeout):
			a.s.need(fmt.Errorf("%s: a request was not answered within %v", a.p.host.name, stepTimeout))
		}
	}
}

// writes returns a function that writes whole blocks, each with a new value.
func (a *actor) writes(chunk int64, blocks ...int64) func() {
	return func() {
		for _, b := range blocks {
			a.put(chunk*chunkSectors+b*blockSectors, blockSectors, false)
		}
	}
}

// each returns a function for each block of the first chunk that writes it, for concurrent writes.
func (a *actor) each(blocks []int64) (all []func()) {
	for _, b := range blocks {
		all = append(all, a.writes(0, b))
	}
	return all
}

// reads returns a function that reads whole blocks.
func (a *actor) reads(chunk int64, blocks ...int64) func() {
	return func() {
		for _, b := range blocks {
			a.read(chunk*chunkSectors+b*blockSectors, blockSectors)
		}
	}
}

// closes closes the volume and ends the process.
func (a *actor) closes() {
	a.going.Wait()
	a.s.need(a.dev.Close())
	a.dev = nil
	a.leave()
}

// leave ends the process in whatever state it is.
func (a *actor) leave() {
	if a.left {
		return
	}
	a.left = true
	a.p.end()
	a.going.Wait()
}

// dies kills the process. With power, data that it has sent and that have not arrived are lost,
// too.
func (a *actor) dies(power bool) {
	if power {
		a.p.losePower()
	} else {
		a.p.kill()
	}
	a.s.trace.logf("script", "%s is dead", a.p.host.name)
}
