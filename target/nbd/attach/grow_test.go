package attach

import (
	"sync/atomic"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/itest/harness/effort"
)

// elastic is a volume that can be enlarged.
type elastic struct {
	block.Device
	size atomic.Int64
}

func (e *elastic) Size() int64 { return e.size.Load() }

func (b *bench) untilSize(want int64) {
	b.t.Helper()
	b.until("the disk is as large as its volume", func() bool {
		size, err := b.size(0)
		return err == nil && size == want
	})
}

func TestADiskGrowsWithItsVolume(t *testing.T) {
	effort.Slow(t)
	b := newBench(t)
	b.kill()
	v := &elastic{Device: block.NewMemory(1 << 22)}
	v.size.Store(1 << 20)
	b.device = v
	b.serve()
	b.start(2)
	v.size.Store(1 << 21)
	b.untilSize(1 << 21)
	if n := b.kernel.alive(0); n != 2 {
		t.Errorf("%d connections", n)
	}
	v.size.Store(1 << 22)
	b.untilSize(1 << 22)
}
