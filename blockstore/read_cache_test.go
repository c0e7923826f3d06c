package blockstore

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/blockstore/cache"
	"pstorage/blockstore/clock"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/wire"
	"pstorage/itest/harness/effort"
)

// ssd is a file in memory. Its reads call before, if that is set.
type ssd struct {
	disk.File
	before   func() error
	resident bool // everything is in the page cache
}

func (s *ssd) ReadResident(p []byte, at int64) bool {
	if !s.resident {
		return false
	}
	_, err := s.ReadAt(p, at)
	return err == nil
}

func (s *ssd) Prefetch(int64, int) {}

func (s *ssd) ReadPaged(p []byte, at int64) (int, error) { return s.ReadAt(p, at) }

func (s *ssd) ReadAt(p []byte, at int64) (int, error) {
	if s.before != nil {
		if err := s.before(); err != nil {
			return 0, err
		}
	}
	return s.File.ReadAt(p, at)
}

// newReadCache returns a cache without checksums, which would hide a wrong block as a miss.
func newReadCache(t testing.TB) (*cache.Cache, *ssd) {
	f, err := disktest.NewMem(1).Create("cache")
	if err != nil {
		t.Fatal(err)
	}
	file := &ssd{File: f}
	c, err := cache.New(file, cache.Options{Size: 4 * cache.MinSize, NoChecksums: true, Logger: testLogger(t)})
	if err != nil {
		t.Fatal(err)
	}
	return c, file
}

// openCached opens the volume in a new client with a read cache.
func (k *cluster) openCached(t testing.TB, c *cache.Cache) device {
	t.Helper()
	client := k.client(t)
	client.cfg.Cache = c
	v, err := client.Open(context.Background(), "/demo", OpenOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return device{v}
}

// warm writes the first block, and reads it until the cache serves it.
func warm(t *testing.T, d device, seed uint64) {
	t.Helper()
	hits := d.c.cfg.Cache.Stats().Hits
	err := errors.Join(write(d.Volume, 0, seed), holds(d.Volume, 0, seed))
	synctest.Wait()
	if err = errors.Join(err, holds(d.Volume, 0, seed)); err != nil || d.c.cfg.Cache.Stats().Hits != hits+1 {
		t.Fatalf("%v; %+v", err, d.c.cfg.Cache.Stats())
	}
}

func TestEveryKindOfChangeInvalidatesTheCache(t *testing.T) {
	old, sector := blocktest.Bytes(1, block.Size), blocktest.Bytes(2, 512)
	atomic := blocktest.Write(0, blocktest.Bytes(2, block.Size))
	atomic.Flags = block.Atomic
	for name, change := range map[string]*block.Request{
		"write":             blocktest.Write(512, sector),
		"atomic write":      atomic,
		"zeroes":            blocktest.Zero(block.WriteZeroes, 1024, 512),
		"discard":           blocktest.Zero(block.Discard, 0, testSize),
		"compare and write": {Op: block.CompareAndWrite, Length: 512, Compare: old[:512], Data: sector},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, _ := newReadCache(t)
			d := newCluster(3, testSize, 3, 2).openCached(t, c)
			defer d.Close()
			warm(t, d, 1)
			blocktest.Must(t, d, change)
			if holds(d.Volume, 0, 1) == nil {
				t.Errorf("%s: the old block is read", name)
			}
		})
	}
}

func TestANewDataGenerationEmptiesTheCacheOfAnOpenVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newReadCache(t)
		k := newCluster(3, testSize, 3, 2)
		d := k.openCached(t, c)
		defer d.Close()
		warm(t, d, 1)
		k.meta.mu.Lock()
		k.meta.info.DataGeneration++
		k.meta.mu.Unlock()
		time.Sleep(fakeLease)
		hits := c.Stats().Hits
		if err := holds(d.Volume, 0, 1); err != nil || c.Stats().Hits != hits {
			t.Errorf("the read was served by the cache, or failed: %v", err)
		}
	})
}

func TestPartsOfBlocksAreCachedToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newReadCache(t)
		d := newCluster(3, testSize, 3, 2).openCached(t, c)
		defer d.Close()
		blocktest.Must(t, d, blocktest.Write(testChunk+block.Size, blocktest.Bytes(1, block.Size)))
		blocktest.Must(t, d, blocktest.Read(testChunk+block.Size-512, 1024))
		synctest.Wait()
		if err := holds(d.Volume, testChunk+block.Size, 1); err != nil || c.Stats().Hits != 1 {
			t.Errorf("%v; %+v", err, c.Stats())
		}
	})
}

func TestTheCacheOutlivesALeaseButNotAnotherHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		c, _ := newReadCache(t)
		d := k.openCached(t, c)
		warm(t, d, 1)
		err := d.Close()
		d = k.openCached(t, c)
		if err = errors.Join(err, holds(d.Volume, 0, 1), d.Close()); err != nil || c.Stats().Hits != 2 {
			t.Errorf("%v; %+v", err, c.Stats())
		}
		other := device{k.open(t, OpenOptions{})}
		err = errors.Join(write(other.Volume, 0, 2), other.Close())
		d = k.openCached(t, c)
		if err = errors.Join(err, holds(d.Volume, 0, 2), d.Close()); err != nil {
			t.Error(err)
		}
	})
}

// The machine is suspended between the beginning of a read and the SSD's answer.
func TestTheCacheServesNothingAfterTheLeaseHasEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		c, file := newReadCache(t)
		d := k.openCached(t, c)
		defer d.Close()
		warm(t, d, 1)
		answer := make(chan error)
		file.before = func() error { return <-answer }
		read := submit(d.Volume, blocktest.Read(0, block.Size))
		clock.Suspend(defaultLease)
		k.meta.mu.Lock()
		k.meta.until = time.Now() // the metadata servers' time has gone on
		k.meta.mu.Unlock()
		other := device{k.open(t, OpenOptions{})}
		defer other.Close()
		if err := write(other.Volume, 0, 2); err != nil {
			t.Error(err)
		}
		answer <- nil
		if !read.within(time.Minute) || !errors.Is(read.Err, block.ErrLostLease) {
			t.Errorf("the read has ended with %v", read.Err)
		}
	})
}

func TestHitsInThePageCacheCompleteWithTheirBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, file := newReadCache(t)
		d := newCluster(3, testSize, 3, 2).openCached(t, c)
		defer d.Close()
		warm(t, d, 1)
		file.resident = true
		done := new(ignored)
		var batch []*block.Request
		for i := range int64(32) {
			batch = append(batch, &block.Request{Op: block.Read, Offset: i % 2 * 512, Length: block.Size >> (i % 2), Done: done})
			batch[i].Data = make([]byte, batch[i].Length)
		}
		if d.Submit(batch); done.requests.Load() != 32 || done.calls.Load() != 1 {
			t.Errorf("%d requests completed in %d calls", done.requests.Load(), done.calls.Load())
		}
		for _, r := range batch {
			if r.Err != nil || !bytes.Equal(r.Data, blocktest.Bytes(1, block.Size)[r.Offset:][:r.Length]) {
				t.Fatalf("wrong data at %d: %v", r.Offset, r.Err)
			}
		}
	})
}

func TestTheFasterOfTheSSDAndTheClusterServesHits(t *testing.T) {
	effort.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		c, file := newReadCache(t)
		d := k.openCached(t, c)
		defer k.end(d.Volume)
		warm(t, d, 1)
		var ssdTime atomic.Int64
		file.before = func() error { time.Sleep(time.Duration(ssdTime.Load())); return nil }
		for _, s := range k.servers {
			slow(s, wire.OpRead, time.Millisecond)
		}
		for _, ssd := range []time.Duration{100 * time.Microsecond, 5 * time.Millisecond, 100 * time.Microsecond} {
			ssdTime.Store(int64(ssd))
			late := 0
			for i := range 1000 + clusterPeriod {
				began := time.Now()
				if err := holds(d.Volume, 0, 1); err != nil {
					t.Fatal(err)
				}
				if i >= 1000 && time.Since(began) > min(ssd, time.Millisecond) {
					late++
				}
			}
			if late > clusterBurst {
				t.Errorf("with an SSD that takes %v, %d of %d reads took the slower path", ssd, late, clusterPeriod)
			}
		}
	})
}

func TestReadsGoOnWhenTheSSDFailsOrHangs(t *testing.T) {
	for name, fault := range map[string]func() error{
		"fails": func() error { return disk.ErrIO },
		"hangs": func() error { time.Sleep(time.Hour); return nil },
	} {
		synctest.Test(t, func(t *testing.T) {
			defer time.Sleep(time.Hour)
			c, file := newReadCache(t)
			d := newCluster(3, testSize, 3, 2).openCached(t, c)
			warm(t, d, 1)
			file.before = fault
			begun := time.Now()
			err := errors.Join(holds(d.Volume, 0, 1), write(d.Volume, 0, 2), holds(d.Volume, 0, 2), d.Close())
			if took := time.Since(begun); err != nil || took > 2*time.Second {
				t.Errorf("the SSD %s: %v after %v", name, err, took)
			}
		})
	}
}

func TestTheCacheForgetsWritesThatTheClusterHasLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(2, testSize, 2, 1)
		c, _ := newReadCache(t)
		v := k.openCached(t, c).Volume
		defer k.end(v)
		if err := errors.Join(write(v, 0, 1), flush(v)); err != nil {
			t.Fatal(err)
		}
		warm(t, device{v}, 2)
		for _, s := range k.servers {
			s.kill(true)
		}
		k.back(k.servers...)
		if err := flush(v); !errors.Is(err, block.ErrLostWrites) {
			t.Fatalf("the flush has ended with %v", err)
		}
		if err := holds(v, 0, 1); err != nil {
			t.Error(err)
		}
	})
}
