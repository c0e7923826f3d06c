package blockstore

import (
	"testing"
	"testing/synctest"
	"time"

	"pstorage/cs/wire"
)

func TestACloseThatWaitsForSlowDisksSaysSo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(2, testSize, 2, 2)
		for _, s := range k.servers {
			s.delay = func(c *wire.Call) time.Duration {
				if c.Op == wire.OpFlush {
					return 10 * time.Second
				}
				return 0
			}
		}
		v := k.open(t, OpenOptions{})
		if err := write(v, 0, 1); err != nil || v.c.WaitsForDisks() {
			t.Fatalf("idle: %v, waits: %v", err, v.c.WaitsForDisks())
		}
		closed := make(chan error)
		go func() { closed <- v.c.Close() }()
		time.Sleep(5 * time.Second)
		if !v.c.WaitsForDisks() {
			t.Error("the flush is not reported")
		}
		if err := <-closed; err != nil || v.c.WaitsForDisks() {
			t.Errorf("closed: %v, waits: %v", err, v.c.WaitsForDisks())
		}
	})
}
