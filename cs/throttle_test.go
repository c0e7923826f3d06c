package cs

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/cs/wire"
)

// moved returns how many bytes a rebuild may move in a second, while do is called every
// millisecond. spent: the rebuild has used up its burst before.
func moved(t *testing.T, p *throttle, spent bool, source wire.Load, do func()) (bytes int) {
	const step = 128 << 10
	stop := make(chan struct{})
	go func() {
		for {
			select {
			case <-stop:
				return
			case <-time.After(time.Millisecond):
				do()
			}
		}
	}()
	time.Sleep(loadInterval)
	p.busy()
	time.Sleep(loadInterval)
	if spent {
		spendBurst(p)
	}
	for end := time.Now().Add(time.Second); time.Now().Before(end) && bytes < 4*minBusyRate; bytes += step {
		if err := p.wait(t.Context(), step, source, &limiter{}); err != nil {
			t.Fatal(err)
		}
	}
	close(stop)
	time.Sleep(time.Second)
	return bytes
}

func TestRebuildsSlowDownWhileClientsAreBusyAndOnlyThen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ops, bytes atomic.Uint64
		p := newThrottle(func() clientLoad { return clientLoad{ops: ops.Load(), bytes: bytes.Load()} })
		slow := func(n int) bool { return n <= minBusyRate*11/10 && n >= minBusyRate*9/10 }
		if n := moved(t, p, false, wire.Light, func() {}); n < 4*minBusyRate {
			t.Errorf("%d bytes a second with no clients: want as fast as can be", n)
		}
		if n := moved(t, p, false, wire.Light, func() { ops.Add(1) }); n < 4*minBusyRate {
			t.Errorf("the first %d bytes beside clients: want as fast as can be", n)
		}
		if n := moved(t, p, true, wire.Light, func() { ops.Add(1) }); !slow(n) {
			t.Errorf("%d bytes a second beside clients with many requests, want about %d", n, minBusyRate)
		}
		if n := moved(t, p, true, wire.Light, func() { bytes.Add(busyBytes / 500) }); !slow(n) {
			t.Errorf("%d bytes a second beside clients with large requests, want about %d", n, minBusyRate)
		}
		if n := moved(t, p, false, wire.Light, func() {}); n < 4*minBusyRate {
			t.Errorf("%d bytes a second after the clients have stopped: want as fast as can be", n)
		}
		if n := moved(t, p, true, wire.Busy, func() {}); !slow(n) {
			t.Errorf("%d bytes a second while the source is busy, want about %d", n, minBusyRate)
		}
		over := p.prioritize()
		if n := moved(t, p, false, wire.Light, func() {}); !slow(n) {
			t.Errorf("%d bytes a second beside a rebuild that somebody waits for, want about %d", n, rateBesideUrgent)
		}
		over()
		if n := moved(t, p, false, wire.Light, func() {}); n < 4*minBusyRate {
			t.Errorf("%d bytes a second after it: want as fast as can be", n)
		}
	})
}

func TestRebuildsSlowDownForClientsThatWaitForARotatingDisk(t *testing.T) {
	const unlimited = 4 * minBusyRate
	for name, test := range map[string]struct {
		iops, queue float64
		want        int
	}{
		"rotating disk":     {120, 1, minSeekingRate},
		"light load":        {20, 0.2, unlimited},
		"only shard writes": {0, 4, unlimited},
		"fast disk":         {5000, 4, minBusyRate},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			p := newThrottle(func() clientLoad {
				since := time.Since(began)
				return clientLoad{ops: uint64(test.iops * since.Seconds()), waited: time.Duration(test.queue * float64(since))}
			})
			time.Sleep(seekingInterval)
			if n := moved(t, p, true, wire.Light, func() {}); n < test.want*9/10 || n > test.want*11/10 {
				t.Errorf("%s: %d bytes per second, want about %d", name, n, test.want)
			}
		})
	}
}

func TestARebuildOnARotatingDiskIsThrottledFromItsStart(t *testing.T) {
	for _, source := range []wire.Load{wire.Light, wire.Seeking} {
		synctest.Test(t, func(t *testing.T) {
			guestStarts := time.Now().Add(time.Hour)
			p := newThrottle(func() clientLoad {
				if since := time.Since(guestStarts); since > 0 && source == wire.Light {
					return clientLoad{ops: uint64(100 * since.Seconds()), waited: since}
				}
				return clientLoad{}
			})
			go p.clients.run(t.Context())
			time.Sleep(time.Hour + time.Minute)
			if n := moved(t, p, false, source, func() {}); n > 32<<20 {
				t.Errorf("load %d at the source: %d MiB in the first second", source, n>>20)
			}
		})
	}
}

func TestAStarvedClientStaysBusyBetweenItsReplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const latency = 5 * time.Second
		m := newLoadMeter(func() clientLoad { return clientLoad{ops: 1, waited: latency} })
		for range latency / seekingInterval {
			if time.Sleep(seekingInterval); m.level() != wire.Seeking {
				t.Fatal("the client counts as idle before its next reply")
			}
		}
		if time.Sleep(seekingFor); m.level() != wire.Light {
			t.Error("the client counts as busy after it has stopped")
		}
	})
}

func TestBesideClientsRebuildsMoveAShareOfWhatTheyCould(t *testing.T) {
	const step = 512 << 10
	for could, want := range map[int]int{64 << 20: minBusyRate, 1 << 30: 1 << 30 / busyShare} {
		synctest.Test(t, func(t *testing.T) {
			p := newThrottle(func() clientLoad { return clientLoad{} })
			spendBurst(p)
			defer p.work()()
			began, bytes := time.Now(), 0
			for time.Since(began) < time.Minute {
				if err := p.wait(t.Context(), step, wire.Busy, &limiter{}); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Duration(step) * time.Second / time.Duration(could))
				bytes += step
			}
			if rate := bytes / 60; rate < want*9/10 || rate > want*11/10 {
				t.Errorf("%d bytes a second where %d could be moved, want about %d", rate, could, want)
			}
		})
	}
}

func TestAnEffortIsMeasuredWhileSomebodyIsAtWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var e throughput
		if speed := e.move(1000); speed != 0 {
			t.Errorf("%v before anybody was at work", speed)
		}
		e.begin()
		time.Sleep(100 * time.Millisecond)
		e.begin() // two rebuilds at once do not count double
		time.Sleep(100 * time.Millisecond)
		e.end()
		e.end()
		time.Sleep(time.Hour)
		if speed := e.move(1000); speed != 10_000 {
			t.Errorf("%v bytes a second, want 10000: 2000 in 200 ms of work", speed)
		}
		e.begin()
		defer e.end()
		for range 100 {
			time.Sleep(100 * time.Millisecond)
			e.move(100)
		}
		if speed := e.move(0); speed < 990 || speed > 1100 {
			t.Errorf("%v bytes a second after ten seconds of 1000 a second", speed)
		}
	})
}

// spendBurst leaves the limits beside busy clients with neither credit nor debt.
func spendBurst(p *throttle) {
	p.busyLimit.bucket, p.seekingLimit.bucket = nil, nil
	p.seekingLimit.reserve(seekingBurst)
	p.busyLimit.reserve(rebuildBurst)
}
