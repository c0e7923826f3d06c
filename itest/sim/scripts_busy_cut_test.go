package sim

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/meta/fsm"
)

// busyCut is a power failure of all machines during many writes, after which one server stays down.
type busyCut struct {
	name   string
	cached bool // writes are not durable
	tears  bool // the disks tear blocks between sectors
}

// Cached writes and torn sectors can leave a block without any evidence. It then needs the command.
func TestABusyVolumeServesAfterAPowerCutWithADeadDisk(t *testing.T) {
	for _, c := range []busyCut{{"durable", false, false}, {"cached", true, false}, {"durable and torn", false, true}, {"cached and torn", true, true}} {
		for _, seed := range seeds(t, 2) {
			t.Run(fmt.Sprint(c.name, "/", seed), func(t *testing.T) {
				waited := false
				playWithoutFindings(t, seed, func(s *stage) { waited = c.play(packStage{s, s.volumes[0]}, seed) })
				if waited && !c.cached && !c.tears {
					t.Error("the volume needed acknowledge-loss")
				} else if waited {
					t.Log("the volume needed acknowledge-loss")
				}
			})
		}
	}
}

// play reports whether the volume waited without a limit.
func (c busyCut) play(s packStage, seed uint64) (waited bool) {
	r, limit := newStream(seed, "busy cut"), pauseLimit+20*time.Second // the offline timeout
	if !c.cached {
		s.disableWriteCache()
		limit = pauseLimit
	}
	a := s.open(s.v, nil)
	time.Sleep(3 * time.Second) // the holder confirms the attribute
	c.prepare(s, a, seed)
	absent := s.members(s.v, 0)[r.IntN(3)]
	c.cutDuringWrites(s, a, r)
	time.Sleep(known)
	for _, server := range s.servers {
		if server != absent {
			s.need(server.back())
		}
	}

	var served atomic.Bool
	b := s.open(s.v, nil)
	b.going.Go(func() {
		for chunk := range b.dev.Size() / chunkSize {
			b.read(chunk*chunkSectors, chunkSectors)
		}
		b.put(0, blockSectors, true)
		served.Store(true)
	})
	for end := time.Now().Add(limit); !served.Load() && time.Now().Before(end); {
		time.Sleep(time.Second)
	}
	if waited = !served.Load(); waited && !s.endUnlimitedWait(s.v) {
		s.wrong("the volume does not serve, without a reason or without the status naming the command")
	}
	s.until("the volume serves", served.Load)
	s.need(absent.back())
	b.closes()
	s.configure(settings)
	return waited
}

// prepare makes the writes first writes, overwrites, or writes above a snapshot.
func (c busyCut) prepare(s packStage, a *actor, seed uint64) {
	s.bypass.Store(new(seed%4 != 0))
	for _, server := range s.servers {
		server.disk.Forgets(!c.tears && seed%2 == 0) // only direct writes survive
		server.disk.AtomicPages(!c.tears)
		server.disk.DirectWrites(true)
	}
	length := int64(chunkSectors)
	if seed%3 == 0 {
		length = blockSectors
	}
	for chunk := range a.dev.Size() / chunkSize {
		a.does(func() { a.put(chunk*chunkSectors, length, true) })
	}
	if seed%3 == 2 {
		_, err := s.takeSnapshot(s.v)
		s.need(err)
	}
}

// cutDuringWrites stops each server at its next sync, where a real one spends most of its time, or
// else after a few more writes. Simulated syncs take no time, so a durable write of a special size
// marks the moment, and its members all stop in it.
func (c busyCut) cutDuringWrites(s packStage, a *actor, r *rand.Rand) {
	const lastBlocks = 50
	var started atomic.Int64
	var dead atomic.Bool
	cutAt, due := 8+r.Int64N(24), make(chan struct{})
	for _, server := range s.servers {
		steps, marked := 20+r.IntN(40), c.cached
		server.disk.Fails(func(step disktest.Step) error {
			marked = marked || step.Op == disktest.OpWrite && step.Length == lastBlocks*block.Size
			if started.Load() < cutAt || !marked {
				return nil
			}
			if steps--; step.Op == disktest.OpSync || steps == 0 {
				steps = 0
				s.net.kill(server.name, true)
			}
			if steps <= 0 {
				return disk.ErrDead
			}
			return nil
		})
	}
	for range 8 {
		own := rand.New(rand.NewPCG(r.Uint64(), 1))
		a.going.Go(func() {
			for !dead.Load() && started.Load() < cutAt+32 {
				if started.Add(1) == cutAt {
					close(due)
				}
				count := []int64{1, blockSectors, 4 * blockSectors, 32 * blockSectors, 64 * blockSectors}[own.IntN(5)]
				a.put(own.Int64N(a.dev.Size()/chunkSize*sweptBlocks-64)*blockSectors, count, !c.cached)
			}
		})
	}
	if <-due; !c.cached {
		first := r.Int64N(sweptBlocks-lastBlocks) * blockSectors
		a.going.Go(func() { a.put(first, lastBlocks*blockSectors, true) })
	}
	time.Sleep(100 * time.Millisecond)
	dead.Store(true)
	a.dies(true)
	var all sync.WaitGroup
	for _, server := range s.servers {
		all.Go(func() { s.kill(server, true) })
	}
	all.Wait()
}

// Each case undoes a part of an overwrite in the two members that return.
func TestTwoInvalidBlocksPassTheTrialOnlyIfTheyCorroborateEachOther(t *testing.T) {
	const b = 5
	type undo func(f disk.File, old []byte) error
	write := func(f disk.File, p []byte, off int64) error {
		_, err := f.WriteAt(p, off)
		return err
	}
	var (
		table undo = func(f disk.File, old []byte) error { return write(f, old[:dataAt(0)], 0) }
		data  undo = func(f disk.File, old []byte) error { return write(f, old[dataAt(b):], dataAt(b)) }
		half  undo = func(f disk.File, old []byte) error { return write(f, old[dataAt(b):][:block.Size/2], dataAt(b)) }
		hole  undo = func(f disk.File, _ []byte) error { return f.Punch(dataAt(b), block.Size) }
		zeros undo = func(f disk.File, _ []byte) error { return write(f, make([]byte, block.Size), dataAt(b)) }
	)
	for name, c := range map[string]struct {
		undo   [2]undo
		serves bool
	}{
		"new data twice":       {[2]undo{table, table}, true},
		"mixed":                {[2]undo{table, data}, true},
		"torn beside new data": {[2]undo{half, table}, true},
		"holes":                {[2]undo{hole, hole}, true},
		"zeros":                {[2]undo{zeros, zeros}, false},
		"torn beside old data": {[2]undo{half, data}, false},
	} {
		t.Run(name, func(t *testing.T) {
			playWithoutFindings(t, 1, withPlainVolume(func(s plainVolume) {
				m, k := s.holders(), fsm.ChunkKey{File: s.v.file}
				s.whileStopped(m, func() {}) // empties the journals, which would restore the block
				s.bypass.Store(new(true))
				edit := func(c *chunkServer, change func(disk.File) error) {
					f, err := c.disk.Open(c.filesOf(k)[0])
					s.need(err)
					s.need(errors.Join(change(f), f.Close()))
				}
				old := make([]byte, dataAt(b+1))
				edit(m[0], func(f disk.File) error { _, err := f.ReadAt(old, 0); return err })
				dev := s.device()
				s.writeDurably(dev, b*block.Size, bytes.Repeat([]byte{0x5a}, block.Size))
				s.part("client50", s.metaNames(), true) // it would drop a member before the leader has noticed all crashes
				for _, server := range m {
					s.kill(server, true)
				}
				time.Sleep(known)
				for i, server := range m[:2] {
					edit(server, func(f disk.File) error { return c.undo[i](f, old) })
					s.need(server.back())
				}
				warned := false // the warning ends by itself if the block has got the data of its checksum
				for end := time.Now().Add(35 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
					warned = warned || s.hasKeptBlocks()
				}
				if warned != c.serves || slices.Contains(s.holders(), m[2]) == c.serves {
					s.wrong("warning: %v, members: %d", warned, len(s.holders()))
				}
				s.part("client50", s.metaNames(), false)
				s.need(m[2].back())
				blocktest.Do(dev, blocktest.Read(0, block.Size))
				_ = dev.Close() // it may report the loss
			}))
		})
	}
}
