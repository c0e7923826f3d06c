package store

import (
	"fmt"
	"runtime"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
)

// BenchmarkOpen measures the start and the memory of a store with idle replicas. They are stale, so
// that they need no files.
func BenchmarkOpen(b *testing.B) {
	for _, c := range []struct{ replicas, layers int }{{30_000, 1}, {300_000, 1}, {30_000, 30}} {
		b.Run(fmt.Sprintf("%dx%d", c.replicas, c.layers), func(b *testing.B) {
			dir := b.TempDir()
			must(b, Create(disk.OS{}, dir))
			rec := record{state: Stale, blocks: 16384, version: 1}
			for l := range uint32(c.layers) {
				rec.layers = append(rec.layers, l+1)
			}
			must(b, change(disk.OS{}, dir, func(*saved) (changes []disk.Change, _ error) {
				for i := range c.replicas {
					changes = append(changes, disk.Change{Key: idKey(kindReplica, chunk.ID{File: uint64(1 + i/150), Index: uint32(i)}), Value: rec.encode()})
				}
				return changes, nil
			}))
			for b.Loop() {
				s, err := Open(disk.OS{}, dir, Options{})
				must(b, err)
				b.StopTimer()
				var m runtime.MemStats
				runtime.GC()
				runtime.ReadMemStats(&m)
				b.ReportMetric(float64(m.HeapAlloc)/float64(c.replicas), "B/replica")
				must(b, s.Close())
				b.StartTimer()
			}
		})
	}
}
