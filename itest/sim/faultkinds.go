package sim

import (
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"pstorage/blockstore/block"
	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/meta/fsm"
)

const (
	shortOutage = 3 * time.Second
	longOutage  = 9 * time.Second
	pastLease   = 12 * time.Second
)

// ServerFaults end processes of chunk servers, but not their machines.
var ServerFaults = []Fault{
	{"a chunk server is killed", aServer(func(s *Sim, r *rand.Rand, c *chunkServer) { s.outage(r, c, false, outageOf(r)) })},
	{"a chunk server is killed, and once more", aServer(func(s *Sim, r *rand.Rand, c *chunkServer) {
		s.outage(r, c, false, time.Second)
		within(r, time.Millisecond, shortOutage)
		s.outage(r, c, false, shortOutage)
	})},
	{"all chunk servers are killed", func(s *Sim, r *rand.Rand) { s.endAllServers(r, 0) }},
	{"a chunk server is killed, and slow when it is back", aServer(func(s *Sim, r *rand.Rand, c *chunkServer) {
		s.outage(r, c, false, time.Second)
		c.slow.set(time.Duration(1 + r.Int64N(int64(400*time.Millisecond))))
		within(r, time.Second, longOutage)
		c.slow.set(0)
	})},
	{"a chunk server is stopped", aServer(func(s *Sim, r *rand.Rand, c *chunkServer) { s.pauseMachine(r, c.name, longOutage) })},
}

// PowerFaults cut the power of chunk servers' machines.
var PowerFaults = []Fault{
	{"a chunk server loses power", aServer(func(s *Sim, r *rand.Rand, c *chunkServer) { s.outage(r, c, true, outageOf(r)) })},
	{"all chunk servers lose power", func(s *Sim, r *rand.Rand) { s.endAllServers(r, 100) }},
	{"all chunk servers end, some with their machines", func(s *Sim, r *rand.Rand) { s.endAllServers(r, 60) }},
}

// NetworkFaults affect the network between any machines.
var NetworkFaults = []Fault{
	{"a chunk server is cut off", aServer(func(s *Sim, r *rand.Rand, c *chunkServer) { s.isolateMachine(r, c.name, longOutage) })},
	{"a chunk server's connections break", aServer(func(s *Sim, _ *rand.Rand, c *chunkServer) { s.net.resetConnections(c.name, "") })},
	{"a chunk server answers late", aServer(func(s *Sim, r *rand.Rand, c *chunkServer) { s.late(r, c.name) })},
	{"a client's requests arrive late", aClient(func(s *Sim, r *rand.Rand, c *clientHost) { s.late(r, c.name) })},
	{"the machines are split", func(s *Sim, r *rand.Rand) { s.split(r) }},
	{"one way is cut", func(s *Sim, r *rand.Rand) {
		all := s.everybody()
		from, to := all[r.IntN(len(all))], all[r.IntN(len(all))]
		s.trace.logf(from, "nothing gets to %s", to)
		s.net.cut(from, to, true)
		within(r, 100*time.Millisecond, longOutage)
		s.net.cut(from, to, false)
	}},
}

// FullFaults fill chunk servers' disks.
var FullFaults = []Fault{
	{"a disk is full", aServer(func(s *Sim, r *rand.Rand, c *chunkServer) {
		s.fill(r, c)
		within(r, time.Second, longOutage)
		c.disk.Limit(s.options.diskSize())
	})},
	{"all disks are full", func(s *Sim, r *rand.Rand) { // for a shorter or longer time than writes wait
		for _, c := range s.servers {
			s.fill(r, c)
		}
		within(r, time.Second, 2*roomWait)
		for _, c := range s.servers {
			c.disk.Limit(s.options.diskSize())
		}
	}},
}

// DiskFaults affect chunk servers' disks.
var DiskFaults = slices.Concat(FullFaults, []Fault{
	{"a disk is slow", aServer(func(_ *Sim, r *rand.Rand, c *chunkServer) {
		c.slow.set(time.Duration(1 + r.Int64N(int64(time.Second))))
		within(r, time.Second, longOutage)
		c.slow.set(0)
	})},
	{"syncs fail", aServer(func(s *Sim, r *rand.Rand, c *chunkServer) { s.failing(r, c, disktest.OpSync) })},
	{"writes fail", aServer(func(s *Sim, r *rand.Rand, c *chunkServer) { s.failing(r, c, disktest.OpWrite) })},
	{"reads fail", aServer(func(s *Sim, r *rand.Rand, c *chunkServer) { s.failing(r, c, disktest.OpRead) })},
	{"a block rots", aServer(func(s *Sim, r *rand.Rand, c *chunkServer) { s.rot(r, c) })},
	{"a block of a last good replica rots", func(s *Sim, r *rand.Rand) { s.rotLast(r) }},
})

// MetaFaults affect metadata servers.
var MetaFaults = []Fault{
	{"a metadata server is killed", aMDS(func(s *Sim, r *rand.Rand, m *mds) {
		s.look()
		m.stop()
		within(r, 10*time.Millisecond, longOutage)
		s.must(m.start())
	})},
	{"a metadata server is stopped", aMDS(func(s *Sim, r *rand.Rand, m *mds) { s.pauseMachine(r, m.name, longOutage) })},
	{"a metadata server is cut off", aMDS(func(s *Sim, r *rand.Rand, m *mds) { s.isolateMachine(r, m.name, longOutage) })},
}

// ForgetFaults make a metadata server forget changes that only one of the others has.
var ForgetFaults = []Fault{{"a metadata server is restored from an older copy, and who knows more is down", allMDS((*Sim).forget)}}

// ClientFaults affect clients.
var ClientFaults = []Fault{
	{"a client is killed", aClient(func(_ *Sim, _ *rand.Rand, c *clientHost) {
		if p := c.process(); p != nil {
			p.kill()
		}
	})},
	{"a client loses power while one server hears it late", aClient(func(s *Sim, r *rand.Rand, c *clientHost) {
		s.dies(r, c, (*process).losePower)
	})},
	{"a client is killed while one server hears it late", aClient(func(s *Sim, r *rand.Rand, c *clientHost) {
		s.dies(r, c, (*process).kill)
	})},
	{"a client is stopped", aClient(func(s *Sim, r *rand.Rand, c *clientHost) { s.pauseMachine(r, c.name, pastLease) })},
	{"a client is cut off", aClient(func(s *Sim, r *rand.Rand, c *clientHost) { s.isolateMachine(r, c.name, pastLease) })},
	{"a client's connections break", aClient(func(s *Sim, _ *rand.Rand, c *clientHost) { s.net.resetConnections(c.name, "") })},
}

// outageOf returns a random time: mostly a short one, sometimes one that is long enough for the
// server to be replaced.
func outageOf(r *rand.Rand) time.Duration {
	switch r.IntN(6) {
	case 0:
		return 40 * time.Second
	case 1, 2:
		return longOutage
	}
	return shortOutage
}

// outage stops a chunk server, and starts it again.
func (s *Sim) outage(r *rand.Rand, c *chunkServer, power bool, limit time.Duration) {
	s.end(c, power)
	within(r, time.Millisecond, limit)
	s.must(c.back())
}

func (s *Sim) end(c *chunkServer, power bool) {
	if power {
		s.losePower(c.id, func() { c.stop(true) })
		return
	}
	c.stop(false)
}

// endAllServers stops all chunk servers at about the same time, the given percentage of them by
// cutting their power.
func (s *Sim) endAllServers(r *rand.Rand, percent int) {
	spread := time.Duration(1 + r.Int64N(int64(2*time.Second)))
	var all sync.WaitGroup
	for _, c := range s.servers {
		if !s.broken.take(c.name) {
			continue
		}
		power := r.IntN(100) < percent
		begin, down := time.Duration(r.Int64N(int64(spread))), time.Duration(1+r.Int64N(int64(longOutage)))
		all.Go(func() {
			defer s.broken.give(c.name)
			time.Sleep(begin)
			s.end(c, power)
			time.Sleep(down)
			s.must(c.back())
		})
	}
	all.Wait()
}

// dies ends a client while its requests have reached all servers but one.
func (s *Sim) dies(r *rand.Rand, c *clientHost, end func(*process)) {
	p := c.process()
	if p == nil {
		return
	}
	s.net.lag(c.name, s.servers[r.IntN(len(s.servers))].name, pastLease)
	within(r, 10*time.Millisecond, 2*time.Second)
	end(p)
}

// split divides the machines into two groups that cannot reach each other for a while.
func (s *Sim) split(r *rand.Rand) {
	one, other := []string{}, []string{}
	for _, name := range s.everybody() {
		if r.IntN(2) == 0 {
			one = append(one, name)
		} else {
			other = append(other, name)
		}
	}
	s.trace.logf("sim", "split: %v, %v", one, other)
	for _, name := range one {
		s.net.isolate(name, other, true, true, true)
	}
	within(r, time.Second, pastLease)
	for _, name := range one {
		s.net.isolate(name, other, true, true, false)
	}
}

// late delays the data on a machine's connections. So clients give up and replace these connections
// while old requests are still on their way.
func (s *Sim) late(r *rand.Rand, name string) {
	by := time.Duration(r.Int64N(int64(6 * time.Second)))
	s.trace.logf(name, "what it sends arrives %v later", by)
	s.net.lag(name, "", by)
	within(r, time.Millisecond, by+2*time.Second)
}

// failing makes a disk operation fail for a while, on chunks that have another good replica.
func (s *Sim) failing(r *rand.Rand, c *chunkServer, op disktest.Op) {
	s.diskFaults.Store(true)
	oneIn, chance := 1+r.IntN(4), rand.New(rand.NewPCG(r.Uint64(), 1))
	c.disk.Fails(func(step disktest.Step) error {
		if step.Op == op && chance.IntN(oneIn) == 0 {
			if k, is := chunkOf(step.Name); is && s.mayDamage(c.id, k, 1) {
				return disk.ErrIO
			}
		}
		return nil
	})
	within(r, 100*time.Millisecond, longOutage)
	c.disk.Fails(nil)
}

// chunkOf returns the chunk that a file belongs to.
func chunkOf(name string) (k fsm.ChunkKey, is bool) {
	_, err := fmt.Sscanf(path.Base(path.Dir(name))+"/"+path.Base(name), "%16x-000000/%8x.", &k.File, &k.Index)
	return k, err == nil
}

// fill leaves a disk no free space, or so little that it takes only a part of a write.
func (s *Sim) fill(r *rand.Rand, c *chunkServer) {
	s.diskFaults.Store(true)
	left := r.Int64N(8) * chunk.BlockSize
	if total, free, err := c.disk.Space(c.dir); err == nil {
		c.disk.Limit(int64(total-free) + left)
	}
}

// rot damages a block in use on one server, if other servers have good copies.
func (s *Sim) rot(r *rand.Rand, c *chunkServer) {
	names := c.files(c.dir + "/store/chunks")
	if len(names) == 0 {
		return
	}
	name := names[r.IntN(len(names))]
	if k, is := chunkOf(name); is && s.mayDamage(c.id, k, 2) {
		s.rotIn(r, c, name, k)
	}
}

// rotLast damages a block of a chunk's only in-sync replica, and sometimes the copies of other
// servers as well. The undamaged rest must be repaired, and used again.
func (s *Sim) rotLast(r *rand.Rand) {
	everywhere, where := r.IntN(2) == 0, r.Uint64()
	for _, i := range r.Perm(len(s.servers)) {
		c := s.servers[i]
		for _, name := range c.files(c.dir + "/store/chunks") {
			k, is := chunkOf(name)
			if s.look(); !is || !s.losses.damageLast(c.id, k) {
				continue
			}
			for _, o := range s.servers {
				if o == c || everywhere {
					s.rotIn(rand.New(rand.NewPCG(where, 1)), o, strings.Replace(name, c.dir, o.dir, 1), k)
				}
			}
			return
		}
	}
}

func (s *Sim) rotIn(r *rand.Rand, c *chunkServer, name string, k fsm.ChunkKey) {
	f, err := c.disk.Open(name)
	if err != nil {
		return
	}
	defer f.Close()
	off := dataAt(hot[r.IntN(len(hot))]) + r.Int64N(block.Size)
	var b [1]byte
	if _, err := f.ReadAt(b[:], off); err != nil {
		return
	}
	b[0] ^= byte(1 + r.IntN(255))
	_, err = f.WriteAt(b[:], off)
	s.trace.logf(c.name, "chunk %v: a byte at %d rots: %v", k, off, err)
}

// dataAt returns the offset of a block in the file of a layer.
func dataAt(b int64) int64 { return chunk.Header{Blocks: chunkSize / block.Size}.DataOffset(uint32(b)) }

// files returns the files below a folder of the disk.
func (c *chunkServer) files(dir string) (names []string) {
	list, err := c.disk.List(dir)
	if err != nil {
		return nil
	}
	for _, name := range list {
		if below, is := strings.CutSuffix(name, "/"); is {
			names = append(names, c.files(fmt.Sprintf("%s/%s", dir, below))...)
		} else {
			names = append(names, dir+"/"+name)
		}
	}
	return names
}
