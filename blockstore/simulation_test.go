package blockstore

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/effort"
)

// TestNothingAcknowledgedIsLostThroughFailures runs writers against a cluster while servers die,
// hang, lose connections and return wrong data, one at a time. In between, replicas are rebuilt,
// the metadata servers pause, and the volume changes its holder. It checks the history of every
// block: a read returns the last acknowledged write, or one that failed or is in flight.
func TestNothingAcknowledgedIsLostThroughFailures(t *testing.T) {
	seeds := 6
	if effort.Short(t) {
		seeds = 1
	}
	if n, err := strconv.Atoi(os.Getenv("SEEDS")); err == nil {
		seeds = n
	}
	first := uint64(1)
	if n, err := strconv.Atoi(os.Getenv("SEED")); err == nil {
		first, seeds = uint64(n), 1
	}
	for seed := first; seed < first+uint64(seeds); seed++ {
		synctest.Test(t, func(t *testing.T) { simulate(t, seed) })
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}

const (
	simWriters = 6
	simBlocks  = 12 // of each writer
	simTime    = 40 * time.Second
)

// history lists the writes whose data a block may have: the last acknowledged one, and those since
// that are in flight or have failed. 0: zeros.
type history struct{ may []uint64 }

type simulation struct {
	t    *testing.T
	k    *cluster
	rand *rand.Rand
	mu   sync.Mutex
	v    *Volume
	stop bool
	next uint64
	hist map[int64]*history
}

func simulate(t *testing.T, seed uint64) {
	m := &simulation{t: t, k: newCluster(4, 4*testChunk, 3, 2), rand: rand.New(rand.NewPCG(seed, 1)), hist: map[int64]*history{}}
	for _, s := range m.k.servers {
		s.delay = randomDelay(rand.New(rand.NewPCG(seed, uint64(s.id))), 3*time.Millisecond)
	}
	m.v = m.k.open(t, OpenOptions{})
	var workers, rest sync.WaitGroup
	for w := range int64(simWriters) {
		r := rand.New(rand.NewPCG(seed, 100+uint64(w)))
		workers.Go(func() { m.write(w, r) })
	}
	rest.Go(m.heal)
	m.faults()
	m.set(func() { m.stop = true })
	hung := time.AfterFunc(2*time.Minute, func() { panic(m.v.stuckSummary()) })
	workers.Wait()
	hung.Stop()
	m.check()
	m.k.end(m.v)
	m.set(func() { m.v = nil })
	rest.Wait()
}

func (m *simulation) set(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

func (m *simulation) volume() (v *Volume, stop bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.v, m.stop
}

// heal does the metadata servers' work: it admits servers, resolves unverified replicas and
// rebuilds.
func (m *simulation) heal() {
	for v, _ := m.volume(); v != nil; v, _ = m.volume() {
		m.k.meta.resolve()
		m.k.meta.rebuild(func() { time.Sleep(2 * time.Millisecond) })
		time.Sleep(50 * time.Millisecond)
	}
}

// place returns the offset of a writer's i-th block. The blocks are spread over chunks, next to
// other writers' blocks.
func place(w, i int64) int64 { return (i%4)*testChunk + (i/4*simWriters+w)*4096 }

func (m *simulation) write(w int64, r *rand.Rand) {
	for {
		v, stop := m.volume()
		if stop {
			return
		}
		at := place(w, r.Int64N(simBlocks))
		switch r.IntN(8) {
		case 0:
			blocktest.Do(v, &block.Request{Op: block.Flush})
		case 1, 2, 3:
			m.read(v, at)
		default:
			m.writeSome(v, at, 1+r.IntN(2))
		}
		time.Sleep(time.Duration(r.IntN(20)) * time.Millisecond)
	}
}

// of returns a block's history. m.mu is held.
func (m *simulation) of(at int64) *history {
	h := m.hist[at]
	if h == nil {
		h = &history{may: []uint64{0}}
		m.hist[at] = h
	}
	return h
}

// writeSome writes one block n times concurrently. Any of the writes may be the last.
func (m *simulation) writeSome(v *Volume, at int64, n int) {
	var ids []uint64
	var batch []*block.Request
	m.set(func() {
		for range n {
			m.next++
			ids = append(ids, m.next)
			batch = append(batch, blocktest.Write(at, blocktest.Bytes(m.next, 4096)))
		}
		h := m.of(at)
		h.may = append(h.may, ids...)
	})
	blocktest.Do(v, batch...)
	all := true
	for _, r := range batch {
		all = m.expected(r) && all
	}
	if all {
		m.set(func() { m.of(at).may = ids })
	}
}

// expected reports whether a request succeeded. It may fail only if the volume was given up.
func (m *simulation) expected(r *block.Request) bool {
	if r.Err != nil && !errors.Is(r.Err, block.ErrLostLease) && !errors.Is(r.Err, block.ErrClosed) {
		m.t.Errorf("%v at %d: %v", r.Op, r.Offset, r.Err)
	}
	return r.Err == nil
}

func (m *simulation) read(v *Volume, at int64) {
	r := blocktest.Read(at, 4096)
	if blocktest.Do(v, r); !m.expected(r) {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	h := m.of(at)
	for _, id := range h.may {
		want := make([]byte, 4096)
		if id != 0 {
			want = blocktest.Bytes(id, 4096)
		}
		if string(want) == string(r.Data) {
			h.may = []uint64{id} // later reads must return the same
			return
		}
	}
	m.t.Errorf("block at %d holds none of the writes %d", at, h.may)
}

// faults injects one fault after the other.
func (m *simulation) faults() {
	for start := time.Now(); time.Since(start) < simTime && !m.t.Failed(); {
		time.Sleep(time.Duration(m.rand.IntN(2000)) * time.Millisecond)
		s := m.k.servers[m.rand.IntN(len(m.k.servers))]
		pause := time.Duration(m.rand.IntN(5000)) * time.Millisecond
		switch m.rand.IntN(8) {
		case 0, 1:
			s.kill(false)
			time.Sleep(pause)
			m.k.meta.admit(s)
		case 2:
			s.goDeaf()
			time.Sleep(pause)
			s.listen()
		case 3:
			s.set(func() { s.mute = true })
			time.Sleep(pause)
			s.set(func() { s.mute = false })
		case 4:
			s.hangUp()
		case 5:
			m.k.meta.set(func() { m.k.meta.down = true })
			time.Sleep(pause)
			m.k.meta.set(func() { m.k.meta.down = false })
		case 6:
			m.everythingDies()
		case 7:
			m.takeOver(pause)
		}
	}
}

// everythingDies kills the processes of all chunk servers, but not their machines.
func (m *simulation) everythingDies() {
	for _, s := range m.k.servers {
		s.kill(false)
	}
	time.Sleep(time.Duration(m.rand.IntN(3000)) * time.Millisecond)
	for _, s := range m.k.servers {
		time.Sleep(time.Duration(m.rand.IntN(300)) * time.Millisecond)
		m.k.meta.admit(s)
	}
}

// takeOver cuts the holder off from the metadata servers until another client has the lease. Half
// of the time the holder dies, with writes that have reached only some servers. Otherwise it can
// still reach all chunk servers, or all but one.
func (m *simulation) takeOver(pause time.Duration) {
	old, _ := m.volume()
	me := m.k.clients
	m.k.meta.set(func() { m.k.meta.deafTo[me] = true })
	dies := m.rand.IntN(2) == 0
	for i, no := range m.rand.Perm(len(m.k.servers)) {
		if s := m.k.servers[no]; dies || i == 0 {
			m.k.cut.Store([2]uint64{me, uint64(s.id)}, true)
			s.hangUp()
			time.Sleep(time.Duration(m.rand.IntN(3)) * time.Millisecond)
		}
	}
	time.Sleep(fakeLease)
	v := m.k.open(m.t, OpenOptions{})
	m.set(func() { m.v = v })
	time.Sleep(pause)
	m.k.meta.set(func() { clear(m.k.meta.deafTo) })
	_ = old.c.Close()
}

// check ends the faults and reads all blocks.
func (m *simulation) check() {
	for _, s := range m.k.servers {
		s.set(func() { s.mute = false })
		s.listen()
	}
	time.Sleep(5 * time.Second)
	for range 3 { // from different replicas
		for at := range m.hist {
			m.read(m.v, at)
		}
	}
	time.Sleep(5 * time.Second)
	if err := m.k.differences(); err != nil {
		m.t.Error(err)
	}
	for i := range uint32(4) {
		if got := m.k.insync(i); len(got) < 3 {
			m.t.Errorf("chunk %d is in sync on %v", i, got)
		}
	}
}

// stuckSummary returns what the volume's chunks wait for.
func (v *Volume) stuckSummary() (out string) {
	for _, vs := range v.allServers() {
		out += fmt.Sprintf("server %d: link %d fenced %v dirty %v to be dropped %v\n", vs.id, vs.link.state.Load(),
			vs.fenced.Load(), vs.dirty.Load(), vs.dropAll.Load())
	}
	v.table.each(func(ch *chunkState) bool {
		ids := ""
		ch.members(func(vs *volumeServer) { ids += fmt.Sprint(" ", vs.id) })
		out += fmt.Sprintf("chunk %d: version %d of%s, needs %b, few %v, stuck %v, tries %d, allocating %v, %d complaints, %d active, parked %v, waiting %v\n",
			ch.index, ch.version, ids, ch.needs, ch.belowMin, ch.inRepair, ch.tries, ch.allocating,
			len(ch.dropRequests), len(ch.active), ch.parked.head != nil, ch.waiting.head != nil)
		return true
	})
	return out + fmt.Sprintf("flush stalled %v running %v, %d in flight, lease %v lost %v\n",
		v.flusher.stalled, v.flusher.running, v.inflight.Load(), v.leaseValid(), v.lease.lost.Load())
}
