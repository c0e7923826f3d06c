package store

import (
	"fmt"
	"runtime"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
)

// The heap that the sizing in docs/get-started/hardware.md allows for.
const (
	maxReplicaBytes = 600 // with one layer
	maxLayerBytes   = 150 // without a summary
)

// idleStore creates a store with idle replicas. They are stale, so that they need no files.
func idleStore(t testing.TB, replicas, layers int) (dir string) {
	dir = t.TempDir()
	must(t, Create(disk.OS{}, dir))
	rec := record{state: Stale, blocks: 16384, version: 1}
	for l := range uint32(layers) {
		rec.layers = append(rec.layers, l+1)
	}
	must(t, change(disk.OS{}, dir, func(*saved) (changes []disk.Change, _ error) {
		for i := range replicas {
			changes = append(changes, disk.Change{Key: idKey(kindReplica, chunk.ID{File: uint64(1 + i/150), Index: uint32(i)}), Value: rec.encode()})
		}
		return changes, nil
	}))
	return dir
}

func liveHeap() int {
	runtime.GC()
	runtime.GC() // pools survive one collection
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// heapOf opens a store, and returns the heap that it holds. It is closed first, so that the garbage
// of its goroutines does not count.
func heapOf(t testing.TB, dir string) int {
	s, err := Open(disk.OS{}, dir, Options{})
	must(t, err)
	must(t, s.Close())
	with := liveHeap()
	runtime.KeepAlive(s)
	return with - liveHeap()
}

func TestIdleReplicasAndLayersTakeLittleMemory(t *testing.T) {
	for _, c := range []struct{ replicas, layers int }{{3000, 1}, {30_000, 1}, {3000, 30}} {
		got, limit := heapOf(t, idleStore(t, c.replicas, c.layers))/c.replicas, maxReplicaBytes+(c.layers-1)*maxLayerBytes
		if t.Logf("%+v: %d bytes for each replica", c, got); got > limit {
			t.Errorf("want at most %d", limit)
		}
	}
}

// A scrub uses every layer, so their state has to leave memory again.
func TestOnlyLayersInTheCacheHaveTheStateOfAnOpenFile(t *testing.T) {
	for _, chunks := range []uint32{10, 100} {
		s, _ := memStore(t)
		s.cache.maxFiles = 4
		ids, open := filledChunks(t, s, chunks), 0
		s.trimCache()
		for _, id := range ids {
			if s.lookup(id).top().opened.Load() != nil {
				open++
			}
		}
		if open > s.cache.maxFiles {
			t.Errorf("%d of %d layers", open, chunks)
		}
	}
}

// BenchmarkOpen measures the start and stop of a store with idle replicas, and its memory.
func BenchmarkOpen(b *testing.B) {
	for _, c := range []struct{ replicas, layers int }{{30_000, 1}, {300_000, 1}, {30_000, 30}} {
		b.Run(fmt.Sprintf("%dx%d", c.replicas, c.layers), func(b *testing.B) {
			dir := idleStore(b, c.replicas, c.layers)
			for b.Loop() {
				b.ReportMetric(float64(heapOf(b, dir))/float64(c.replicas), "B/replica")
			}
		})
	}
}
