package nvme

import (
	"sync"
	"sync/atomic"
	"time"
)

// keepAlive is the keep-alive timer of a controller.
type keepAlive struct {
	deadline atomic.Pointer[time.Time] // nil: there is none

	mu      sync.Mutex
	timeout time.Duration
	timer   *time.Timer
	expire  func()
}

// hasExpired does not rely on the timer, which may run after a reader when the process has hung.
func (k *keepAlive) hasExpired() bool {
	deadline := k.deadline.Load()
	return deadline != nil && !time.Now().Before(*deadline)
}

// set changes the timeout; 0 disables the timer.
func (k *keepAlive) set(timeout time.Duration) {
	k.mu.Lock()
	k.timeout = timeout
	k.mu.Unlock()
	k.renew()
}

// renew restarts the timer, unless it has expired.
func (k *keepAlive) renew() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.hasExpired() {
		return
	}
	if k.timer != nil {
		k.timer.Stop()
	}
	if k.timeout == 0 {
		k.deadline.Store(nil)
		return
	}
	k.deadline.Store(new(time.Now().Add(k.timeout)))
	k.timer = time.AfterFunc(k.timeout, k.expire)
}

func (k *keepAlive) milliseconds() uint32 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return uint32(k.timeout.Milliseconds())
}

func (k *keepAlive) stop() { k.set(0) }
