package attach

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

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

// Writes that wait for space stay in flight, and end their connection at each timeout.
func TestADiskDoesNotGrowWhileWritesMayBeStuck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := &supervisor{Host: &Host{Sysfs: newFakeKernel(t).sysfs}, outgrown: time.Now()}
		expect := func(situation, inflight string, want bool) {
			path := filepath.Join(k.Sysfs, "nbd0", "inflight")
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(inflight), 0o644)); err != nil {
				t.Fatal(err)
			}
			if got := k.mayHaveStuckWrites(); got != want {
				t.Errorf("%s: %v, want %v", situation, got, want)
			}
		}
		expect("only reads", "3 0", false)
		expect("writes of unknown age", "0 3", true)
		time.Sleep(time.Minute)
		k.reconnected = time.Now()
		expect("writes that are about to be resent", "0 0", true)
		time.Sleep(requestTimeout)
		expect("writes after a timeout", "0 3", true)
		time.Sleep(stuckAfter)
		expect("writes that do not time out", "0 3", false)
	})
}

// Otherwise, every poll would be refused and become a lookup at the metadata servers.
func TestSizePollsNameAConnectionThatTheKernelAccepted(t *testing.T) {
	b := newBench(t)
	k := begun(t, b)
	b.kernel.lose(0, 1)
	if err := k.reconnectAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	if polled := k.newest.Load(); !slices.Contains(k.conns.live, polled) {
		t.Errorf("polls name the closed connection %x", polled.id)
	}
}
