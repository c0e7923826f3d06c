package sim

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/pack"
	"pstorage/cs/store"
	"pstorage/itest/harness/effort"
	"pstorage/meta/metapb"
)

var activeChunks = flag.Int64("active-chunks", 120, "number of chunks in the activity logs when all servers crash")

// largeVolume is a volume with one block in each of many chunks. No history is kept of it.
type largeVolume struct {
	*stage
	t      *testing.T
	v      *volume
	chunks int64
	holder *actor
}

// withLargeVolume runs a script on a volume that was just written and flushed.
func withLargeVolume(t *testing.T, chunks int64, script func(*largeVolume)) {
	effort.Slow(t)
	dir, err := os.MkdirTemp(memoryDir(), "pstorage-sim-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	pack.InitCodecs()
	synctest.Test(t, func(t *testing.T) {
		sim := newSim(Options{Seed: 1}, dir)
		defer sim.close()
		if err = sim.start(); err == nil {
			directed(func(s *stage) { script(newLargeVolume(t, s, chunks)) }, &err)(sim)
		}
		if err != nil || sim.hasFound() {
			t.Error(err, sim.found)
		}
	})
}

func newLargeVolume(t *testing.T, s *stage, chunks int64) *largeVolume {
	for _, c := range s.servers {
		c.disk.Limit(1 << 40)
	}
	// The reads of a scrub would count as those of the recovery.
	packStage{stage: s}.configure(map[string]string{"mds.wd.verify_chunks": "0"})
	time.Sleep(inactive) // until the leader knows of the space
	admin, err := s.metaClient("admin")
	s.need(err)
	defer admin.Close()
	f, err := admin.Create(context.Background(), &metapb.CreateRequest{Path: s.newPath(), Size: uint64(chunks * chunkSize), Attributes: attributes(3, 2)})
	s.need(err)
	l := &largeVolume{stage: s, t: t, chunks: chunks, v: &volume{number: s.Sim.next(&s.volumeNumber), path: f.Path, file: f.Id}}
	s.addVolume(l.v)
	l.reopen()
	var writes []*block.Request
	for index := range chunks {
		writes = append(writes, blocktest.Write(index*chunkSize, blocktest.Bytes(uint64(index), block.Size)))
	}
	blocktest.Must(t, l.holder.dev, writes...)
	l.flush()
	return l
}

func (l *largeVolume) reopen() { l.holder = l.open(l.v, nil) }

func (l *largeVolume) flush() { blocktest.Must(l.t, l.holder.dev, &block.Request{Op: block.Flush}) }

func (l *largeVolume) write(index int64) {
	blocktest.Must(l.t, l.holder.dev, blocktest.Write(index*chunkSize+block.Size, blocktest.Bytes(0, block.Size)))
}

func (l *largeVolume) read(index int64) {
	r := blocktest.Read(index*chunkSize, block.Size)
	if blocktest.Must(l.t, l.holder.dev, r); !bytes.Equal(r.Data, blocktest.Bytes(uint64(index), block.Size)) {
		l.t.Errorf("chunk %d has wrong data", index)
	}
}

// verified counts the replicas that are in sync and need no verification.
func (l *largeVolume) verified() (n int64) {
	for _, c := range l.servers {
		c.store.Inventory(func(r store.Replica) bool {
			if r.ID.File == l.v.file && r.State == store.InSync && r.Unverified == store.Sound {
				n++
			}
			return true
		})
	}
	return n
}

func (l *largeVolume) isWhole() bool { return l.verified() >= 3*l.chunks }

// crashAll restarts all chunk servers. From then on, reading a replica takes as long as 64 MiB do
// on a SATA SSD.
func (l *largeVolume) crashAll(power bool) {
	for _, c := range l.servers {
		c.stop(power)
		c.scans.duration.Store(int64(120 * time.Millisecond))
	}
	time.Sleep(known)
	for _, c := range l.servers {
		l.need(c.back())
	}
	for _, c := range l.servers {
		l.until("it is admitted", func() bool { return l.isUp(c) })
	}
}

// longestWaits uses chunks all over the volume until it has recovered, or for two minutes.
func (l *largeVolume) longestWaits(reopen bool) map[string]time.Duration {
	waits := map[string]time.Duration{}
	measure := func(name string, request func()) {
		start := time.Now()
		request()
		waits[name] = max(waits[name], time.Since(start).Round(time.Millisecond))
	}
	if reopen {
		measure("open", l.reopen)
	}
	for i, start := int64(1), time.Now(); !l.isWhole() && time.Since(start) < 2*time.Minute; i++ {
		index := l.chunks - 1 - i*(l.chunks*5/13)%(l.chunks-1)
		measure("read", func() { l.read(index) })
		measure("write", func() { l.write(index - 1) })
		measure("flush", l.flush)
		time.Sleep(time.Second)
	}
	return waits
}

func TestNoRequestWaitsForTheRecoveryOfOtherChunks(t *testing.T) {
	for _, c := range []struct{ power, client bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
		t.Run(fmt.Sprintf("power=%v,client=%v", c.power, c.client), func(t *testing.T) {
			withLargeVolume(t, *activeChunks, func(l *largeVolume) {
				if c.client {
					l.holder.dies(c.power)
					l.holder.leave()
				}
				l.crashAll(c.power)
				start := time.Now()
				waits := l.longestWaits(c.client)
				t.Logf("%d of %d replicas recovered in %v; longest waits: %v", l.verified(), 3*l.chunks, time.Since(start).Round(time.Second), waits)
				for name, wait := range waits {
					if wait > 5*time.Second {
						t.Errorf("%s took %v", name, wait)
					}
				}
			})
		})
	}
}

// diskWork is what all chunk servers have done.
type diskWork struct{ dataReads, otherReads, syncs, commits int }

// resync restarts a server, and counts the work until the volume is whole.
func (l *largeVolume) resync(absent *chunkServer) (w diskWork) {
	var mu sync.Mutex
	for _, c := range l.servers {
		defer c.disk.Fails(nil)
		c.disk.Fails(func(s disktest.Step) error {
			mu.Lock()
			defer mu.Unlock()
			switch _, isChunk := chunkOf(s.Name); {
			case s.Op == disktest.OpCommit:
				w.commits++
			case !isChunk:
			case s.Op == disktest.OpSync:
				w.syncs++
			case s.Op == disktest.OpRead && s.Off >= dataAt(0):
				w.dataReads++
			case s.Op == disktest.OpRead:
				w.otherReads++
			}
			return nil
		})
	}
	l.need(absent.back())
	l.until("it is admitted", func() bool { return l.isUp(absent) })
	time.Sleep(time.Second)
	l.until("the volume is whole", l.isWhole)
	return
}

func TestAVolumeOpenedDuringARebootResyncsOnlyWrittenData(t *testing.T) {
	for _, chunks := range []int64{20, 200} {
		withLargeVolume(t, chunks, func(l *largeVolume) {
			l.holder.closes()
			absent := l.members(l.v, 0)[0]
			l.lacks(absent)
			l.reopen()
			l.write(0)
			l.holder.closes()
			l.reopen()
			w := l.resync(absent)
			if t.Logf("%d chunks: %+v", chunks, w); w.dataReads > 3 {
				t.Errorf("one missed block caused %d reads of data", w.dataReads)
			}
		})
	}
}

func TestAResyncReadsNoDataOfUnwrittenPackedChunks(t *testing.T) {
	withLargeVolume(t, 10, func(l *largeVolume) {
		l.holder.closes()
		s := packStage{stage: l.stage, v: l.v}
		s.configure(packEverything)
		s.encode("3+2")
		l.until("all replicas are packed", func() bool {
			packed := 0
			for _, c := range l.servers {
				packed += len(c.packsInUse())
			}
			return int64(packed) == 3*l.chunks
		})
		absent := l.members(l.v, 0)[0]
		l.lacks(absent)
		l.reopen()
		l.read(0)
		time.Sleep(time.Second) // the read loads the index of its pack in the background
		if w := l.resync(absent); w.dataReads > 0 {
			t.Errorf("the resync cost %+v", w)
		}
	})
}
