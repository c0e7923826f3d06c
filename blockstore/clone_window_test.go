package blockstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/wire"
	"pstorage/itest/harness/effort"
)

const roundTrip = time.Millisecond

// usedClone is a chain of clones, each with some blocks overwritten. v is the last one.
type usedClone struct {
	*cloneCase
	random *rand.Rand
	lower  []*Volume
}

func newUsedClone(t *testing.T, seed uint64, size, written int) *usedClone {
	return &usedClone{cloneCase: newCloneCaseOf(t, size, written), random: rand.New(rand.NewPCG(seed, 1))}
}

func (s *usedClone) close(t *testing.T) {
	for _, v := range s.lower {
		_ = v.Close() // its replicas may be gone
	}
	s.cloneCase.close(t)
}

// overwrite writes about a percentage of the blocks.
func (s *usedClone) overwrite(t *testing.T, percent int) {
	for at := 0; at+block.Size <= len(s.data); at += block.Size {
		if s.random.IntN(100) < percent {
			s.write(t, at, block.Size)
		}
	}
}

func (s *usedClone) write(t *testing.T, at, n int) {
	data := bytes.Clone(blocktest.Bytes(s.random.Uint64(), n))
	copy(s.data[at:], data)
	blocktest.Must(t, s.v, blocktest.Write(int64(at), data))
}

// deepen replaces the last clone by a clone of it.
func (s *usedClone) deepen(t *testing.T, chunkSize uint64) {
	var err error
	if s.lastSnapshot, err = s.k.tree.take(s.v.path); err != nil {
		t.Fatal(err)
	}
	name := fmt.Sprint("/level", len(s.lower))
	s.meta = s.k.tree.create(name, 0, chunkSize, s.lastSnapshot)
	s.lower = append(s.lower, s.v)
	s.v = s.open(t, s.v.c, name)
}

// openSnapshot opens the parent of the last clone.
func (s *usedClone) openSnapshot(t *testing.T) *Snapshot {
	snap, err := s.v.c.OpenSnapshot(context.Background(), s.lastSnapshot.file.info.Path, fmt.Sprintf("%x", s.lastSnapshot.id))
	if err != nil {
		t.Fatal(err)
	}
	return snap
}

func (s *usedClone) onServers(change func(*fakeServer)) {
	for _, server := range s.k.servers {
		server.set(func() { change(server) })
	}
}

// readCost is the cost of a read. Blocks are those that its calls have requested.
type readCost struct{ calls, roundTrips, blocks int }

// measure reads the first MiB of a device.
func (s *usedClone) measure(t *testing.T, d block.Device) readCost {
	t.Helper()
	var calls, blocks atomic.Int64
	s.onServers(func(server *fakeServer) {
		server.delay = func(w *wire.Call) time.Duration {
			if w.Op == wire.OpRead {
				calls.Add(1)
				blocks.Add(int64(w.Length / block.Size))
			}
			return roundTrip
		}
	})
	began, r := time.Now(), blocktest.Read(0, wire.MaxData)
	if blocktest.Must(t, d, r); !bytes.Equal(r.Data, s.data[:wire.MaxData]) {
		t.Errorf("wrong data at %d", block.Mismatch(r.Data, s.data))
	}
	took := time.Since(began)
	time.Sleep(10 * roundTrip) // until the clone's table is read
	return readCost{int(calls.Load()), int(took / roundTrip), int(blocks.Load())}
}

func TestALargeReadOfAUsedCloneTakesOneCallForEachLevel(t *testing.T) {
	for _, clones := range []int{1, 2, 5} {
		synctest.Test(t, func(t *testing.T) {
			s := newUsedClone(t, 1, testChunk, testChunk)
			defer s.close(t)
			for s.overwrite(t, 10); len(s.lower)+1 < clones; s.overwrite(t, 10) {
				s.deepen(t, testChunk)
			}
			// The first read also needs the table of each clone below, and a ping for each level.
			if first := s.measure(t, s.v); first.calls != clones+1 || first.roundTrips > 2*clones+1 {
				t.Errorf("first read of %d clones: %+v", clones, first)
			}
			if later := s.measure(t, s.v); later.calls != clones+1 || later.roundTrips != 1 {
				t.Errorf("later read of %d clones: %+v", clones, later)
			}
			s.deepen(t, testChunk)
			snap := s.openSnapshot(t)
			defer snap.Close()
			for name, d := range map[string]block.Device{"snapshot": snap, "fresh clone": s.v} {
				s.measure(t, d)
				if later := s.measure(t, d); later.calls != clones+1 || later.roundTrips != 1 {
					t.Errorf("%s of %d clones: %+v", name, clones, later)
				}
			}
		})
	}
}

func TestLongRunsOfOverwrittenBlocksAreNotReadFromTheParent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newUsedClone(t, 1, testChunk, testChunk)
		defer s.close(t)
		s.write(t, block.Size, 100*block.Size)
		s.write(t, 102*block.Size, maxHidden*block.Size)
		s.write(t, (103+maxHidden)*block.Size, (152-maxHidden)*block.Size)
		s.measure(t, s.v)
		if got, want := s.measure(t, s.v), (readCost{4, 1, 256 + 1 + maxHidden + 2 + 1}); got != want {
			t.Errorf("%+v, want %+v", got, want)
		}
	})
}

func TestDamageInAParentFailsOnlyReadsThatShowIt(t *testing.T) {
	const hidden = 7
	damages := map[string]func(server *fakeServer, r *fakeReplica, no uint32){
		"lost":    func(_ *fakeServer, r *fakeReplica, no uint32) { r.blocks[no] = lostData },
		"corrupt": func(_ *fakeServer, r *fakeReplica, no uint32) { r.corrupt = map[uint32]bool{no: true} },
		"unreadable": func(server *fakeServer, _ *fakeReplica, no uint32) {
			server.fail = func(w *wire.Call) wire.Status {
				covers := w.Offset <= no*block.Size && no*block.Size < w.Offset+w.Length
				if w.Op == wire.OpRead && w.Flags&wire.FlagFrozen != 0 && covers {
					return wire.IOError
				}
				return wire.OK
			}
		},
	}
	for name, damage := range damages {
		synctest.Test(t, func(t *testing.T) {
			s := newUsedClone(t, 1, testChunk, testChunk)
			defer s.close(t)
			s.write(t, hidden*block.Size, block.Size)
			for _, no := range []uint32{hidden, hidden + 1} {
				s.onServers(func(server *fakeServer) {
					for id, r := range server.replicas {
						if id.File != s.meta.info.Id {
							damage(server, r, no)
						}
					}
				})
				for range 2 { // before and after the absent blocks are known
					r := blocktest.Read(0, testChunk)
					blocktest.Do(s.v, r)
					failed := errors.Is(r.Err, block.ErrCorrupt) || errors.Is(r.Err, block.ErrIO)
					if no == hidden && (r.Err != nil || !bytes.Equal(r.Data, s.data)) || no != hidden && !failed {
						t.Errorf("block %d is %s: %v", no, name, r.Err)
					}
				}
			}
		})
	}
}

func TestTheReplicaDecidesWhichBlocksOfAMixedReadAreAbsent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newUsedClone(t, 1, testChunk, testChunk)
		defer s.close(t)
		s.write(t, 0, 2*block.Size)
		s.measure(t, s.v)
		ch := s.v.table.find(0)
		ch.mu.Lock()
		ch.absent[0] |= 1
		ch.mu.Unlock()
		s.check(t)
	})
}

// Chains have levels of different sizes and chunk sizes. Reads run while calls fail, replies are
// lost, and the last clone is flattened.
func TestReadsOfAChainMatchAReferenceImage(t *testing.T) {
	for seed := range effort.Seeds(t, 24) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { readChain(t, seed) })
		})
	}
}

func readChain(t *testing.T, seed uint64) {
	s := newUsedClone(t, seed, 2*testChunk+int(seed%9)*block.SectorSize, testChunk*int(1+seed%4)/2)
	defer s.close(t)
	for range 1 + seed%4 {
		s.change(t)
		s.deepen(t, testChunk<<s.random.IntN(2))
		snap := s.openSnapshot(t)
		s.compare(t, snap)
		_ = snap.Close()
	}
	s.change(t)
	s.disturb(seed)
	s.compare(t, s.v)
	s.compare(t, s.v)
	s.k.tree.order(s.meta, false)
	for range 3 {
		s.compare(t, s.v)
	}
	s.onServers(func(server *fakeServer) { server.fail, server.delay = nil, nil })
	if time.Sleep(5 * time.Minute); s.v.parent.Load() != nil {
		t.Fatal("the clone is not flattened")
	}
	s.forget(t)
	s.check(t)
}

// sectors returns a random range of sectors, which mostly consists of whole blocks.
func (s *usedClone) sectors(longest int) (at, n int) {
	unit := []int{block.SectorSize, block.Size, block.Size}[s.random.IntN(3)]
	at = s.random.IntN(len(s.data)/unit) * unit
	return at, min((1+s.random.IntN(longest/unit))*unit, len(s.data)-at)
}

// change grows, writes and zeroes the last clone, and reads it in between.
func (s *usedClone) change(t *testing.T) {
	if more := s.random.IntN(3) * s.random.IntN(600) * block.SectorSize; more > 0 {
		s.data = append(s.data, make([]byte, more)...)
		s.meta.mu.Lock()
		s.meta.info.Size = uint64(len(s.data))
		s.meta.mu.Unlock()
		s.v.Grow(int64(len(s.data)))
	}
	for range 2 {
		for range s.random.IntN(30) {
			at, n := s.sectors([]int{1, 4, 40}[s.random.IntN(3)] * block.Size)
			if s.random.IntN(4) > 0 {
				s.write(t, at, n)
				continue
			}
			clear(s.data[at:][:n])
			blocktest.Must(t, s.v, blocktest.Zero(block.WriteZeroes, int64(at), int64(n)))
		}
		s.compare(t, s.v)
	}
}

// compare reads random ranges at once, into buffers that are not empty.
func (s *usedClone) compare(t *testing.T, d block.Device) {
	t.Helper()
	var reads []*block.Request
	for _, longest := range []int{2, 16, 64, 300, 400} {
		at, n := s.sectors(longest * block.Size)
		reads = append(reads, &block.Request{Op: block.Read, Offset: int64(at), Length: int64(n), Data: bytes.Repeat([]byte{9}, n)})
	}
	blocktest.Must(t, d, reads...)
	for _, r := range reads {
		if want := s.data[r.Offset:][:r.Length]; !bytes.Equal(r.Data, want) {
			t.Fatalf("%d bytes at %d differ at %d", r.Length, r.Offset, block.Mismatch(r.Data, want))
		}
	}
}

// disturb reorders the replies. The servers also refuse some reads, and one may lose its replies
// for a while.
func (s *usedClone) disturb(seed uint64) {
	s.onServers(func(server *fakeServer) {
		r := rand.New(rand.NewPCG(seed, uint64(server.id)))
		server.delay = func(*wire.Call) time.Duration { return time.Duration(r.IntN(4)) * roundTrip }
		server.fail = func(w *wire.Call) wire.Status {
			if w.Op == wire.OpRead && r.IntN(5) == 0 {
				return wire.NotAdmitted
			}
			return wire.OK
		}
	})
	if server := s.k.servers[seed%3]; seed%2 == 0 {
		server.set(func() { server.mute = true })
		time.AfterFunc(5*roundTrip, func() { server.set(func() { server.mute = false }) })
	}
}
