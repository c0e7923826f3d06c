package blockstore

import (
	"cmp"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/chunk"
	"pstorage/cs/wire"
)

const (
	fastRead = 200 * time.Microsecond
	slowRead = 50 * time.Millisecond
)

// steered is a volume on three servers, of which the first is on the client's host.
type steered struct {
	*cluster
	t *testing.T
	v *Volume
}

func withLocalServer(t *testing.T, test func(steered)) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		c := k.client(t)
		c.cfg.Host, c.cfg.HostID, k.servers[0].host = "localhost", "1f", "localhost 1f"
		k.servers[1].host = "localhost 2e"
		v, err := c.Open(t.Context(), "/demo", OpenOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer k.end(v)
		for i := range int64(testSize / testChunk) {
			blocktest.Must(t, v, blocktest.Write(i*testChunk, blocktest.Bytes(1, block.Size)))
		}
		for _, s := range k.servers {
			s.takes(wire.OpRead, func() time.Duration { return fastRead })
		}
		test(steered{k, t, v})
	})
}

// takes delays one kind of call.
func (s *fakeServer) takes(op wire.Op, delay func() time.Duration) {
	s.set(func() {
		s.delay = func(w *wire.Call) time.Duration {
			if w.Op != op {
				return 0
			}
			return delay()
		}
	})
}

// preferred returns the server that a chunk is read from when all servers are equal.
func (k *cluster) preferred(index uint32) *fakeServer {
	id := k.meta.id(index)
	return k.meta.server(slices.MaxFunc(k.insync(index), func(a, b uint32) int { return cmp.Compare(affinity(id, a), affinity(id, b)) }))
}

func (s *fakeServer) readsServed() (n int) {
	s.set(func() { n = s.ops[wire.OpRead] })
	return n
}

// read runs a light reader of 100 IOPS. It returns how many of its reads were slow, and how many
// reads the local server got.
func (s steered) read(d block.Device, n int) (slow, local int) {
	s.t.Helper()
	before := s.servers[0].readsServed()
	for i := range int64(n) {
		began := time.Now()
		blocktest.Must(s.t, d, blocktest.Read(i*testChunk%d.Size(), block.Size))
		if time.Since(began) > fastRead {
			slow++
		}
		time.Sleep(10 * time.Millisecond)
	}
	return slow, s.servers[0].readsServed() - before
}

func (s steered) avoidsASlowLocalServer(d block.Device) {
	s.t.Helper()
	if _, local := s.read(d, 100); local != 100 {
		s.t.Errorf("the local server got %d of 100 reads", local)
	}
	s.servers[0].takes(wire.OpRead, func() time.Duration { return slowRead })
	if slow, local := s.read(d, 4000); slow != 1 || local > 15 {
		s.t.Errorf("%d reads were slow, and the slow server got %d", slow, local)
	}
	s.servers[0].takes(wire.OpRead, func() time.Duration { return fastRead })
	s.read(d, int(maxProbeInterval/int64(10*time.Millisecond)))
	if slow, local := s.read(d, 100); slow != 0 || local != 100 {
		s.t.Errorf("after the recovery, %d reads were slow, and the local server got %d of 100", slow, local)
	}
}

func TestReadsPreferTheLocalReplicaUnlessItIsSlow(t *testing.T) {
	withLocalServer(t, func(s steered) { s.avoidsASlowLocalServer(s.v) })
}

func TestReadsOfSnapshotsAndParentsAreSteeredToo(t *testing.T) {
	for name, open := range map[string]func(*testing.T, *cloneCase) block.Device{
		"parent":   func(_ *testing.T, c *cloneCase) block.Device { return c.v },
		"snapshot": func(_ *testing.T, c *cloneCase) block.Device { return c.v.parent.Load().snapshot() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCloneCaseOf(t, testChunk, testChunk)
				defer c.k.end(c.v)
				c.v.c.linkTo(c.k.servers[0].id).local.Store(true)
				for _, s := range c.k.servers {
					s.takes(wire.OpRead, func() time.Duration { return fastRead })
				}
				steered{c.k, t, c.v}.avoidsASlowLocalServer(open(t, c))
			})
		})
	}
}

func TestAServerThatIsOftenSlowDoesNotRuinThePercentile(t *testing.T) {
	withLocalServer(t, func(s steered) {
		n := 0
		s.servers[0].takes(wire.OpRead, func() time.Duration {
			if n++; n%10 == 0 {
				return slowRead
			}
			return fastRead
		})
		if slow, _ := s.read(s.v, 5000); slow > 15 {
			t.Errorf("%d of 5000 reads were slow", slow)
		}
	})
}

func TestReadsDoNotQueueBehindAnOverdueOne(t *testing.T) {
	withLocalServer(t, func(s steered) {
		s.read(s.v, 10)
		s.servers[0].takes(wire.OpRead, func() time.Duration { return time.Second })
		submit(s.v, blocktest.Read(0, block.Size))
		time.Sleep(5 * time.Millisecond)
		if slow, _ := s.read(s.v, 50); slow != 0 {
			t.Errorf("%d reads were slow", slow)
		}
	})
}

func TestReadsAvoidAServerWhileItsWritesAreSlow(t *testing.T) {
	withLocalServer(t, func(s steered) {
		s.servers[0].takes(wire.OpWrite, func() time.Duration { return 500 * time.Millisecond })
		blocktest.Must(t, s.v, blocktest.Write(block.Size, make([]byte, block.Size)))
		if _, local := s.read(s.v, 50); local != 0 {
			t.Errorf("the server got %d reads", local)
		}
		time.Sleep(time.Duration(writeMemory))
		if _, local := s.read(s.v, 50); local != 50 {
			t.Errorf("after the writes, the server got %d of 50 reads", local)
		}
	})
}

func TestAWriteDoesNotOvertakeAProbe(t *testing.T) {
	withLocalServer(t, func(s steered) {
		s.servers[0].takes(wire.OpRead, func() time.Duration { return slowRead })
		s.read(s.v, 1)
		time.Sleep(time.Second)
		began := time.Now()
		if err := errors.Join(holds(s.v, 0, 1), write(s.v, 0, 2)); err != nil || time.Since(began) != slowRead {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}

func TestAServerThatMovesToTheClientsHostBecomesLocal(t *testing.T) {
	withLocalServer(t, func(s steered) {
		s.meta.set(func() { s.servers[0].host, s.servers[2].host = "other", "localhost" })
		s.v.refresh([]uint32{0})
		if s.read(s.v, 20); s.servers[2].readsServed() != 20 {
			t.Errorf("the server got %d of 20 reads", s.servers[2].readsServed())
		}
	})
}

func TestEachChunkHasAStableReplica(t *testing.T) {
	var servers []*volumeServer
	for id := range uint32(3) {
		servers = append(servers, &volumeServer{id: 1025 + id, link: &link{}})
	}
	chosen := map[*volumeServer]int{}
	for index := range uint32(3000) {
		id := chunk.ID{File: 7, Index: index}
		first := steer(servers, id, block.Size, 0).to
		chosen[first]++
		slices.Reverse(servers)
		first.link.bytes.Store(2 << 20)
		if steer(servers, id, 128<<10, 0).to != first || steer(servers, id, block.Size, 0).to == first {
			t.Fatalf("chunk %d: a sequential reader must stay with its server, and a small read must avoid its queue", index)
		}
		first.link.bytes.Store(0)
	}
	for _, vs := range servers {
		if n := chosen[vs]; n < 900 || n > 1100 {
			t.Errorf("server %d is preferred for %d of 3000 chunks", vs.id, n)
		}
	}
}
