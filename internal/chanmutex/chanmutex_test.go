package chanmutex

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestTheMutexExcludesOthersWhileVirtualTimeAdvances(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const users = 20
		var g Mutex
		var all sync.WaitGroup
		inside, begin := 0, time.Now()
		for range users {
			all.Go(func() {
				g.Lock()
				defer g.Unlock()
				if inside++; inside != 1 {
					t.Errorf("%d hold it", inside)
				}
				time.Sleep(time.Second)
				inside--
			})
		}
		all.Wait()
		if d := time.Since(begin); d != users*time.Second {
			t.Errorf("all were through after %v", d)
		}
	})
}

func TestWaitersAreServedInOrderUnlessTheyGiveUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Mutex
		var served []int
		m.Lock()
		for i, timeout := range []time.Duration{time.Hour, time.Second, time.Hour} {
			go func() {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				if m.LockContext(ctx) == nil {
					served = append(served, i)
					m.Unlock()
				}
			}()
			synctest.Wait()
		}
		time.Sleep(time.Minute)
		m.Unlock()
		m.Lock()
		if want := []int{0, 2}; !slices.Equal(served, want) {
			t.Errorf("served %v, want %v", served, want)
		}
	})
}
