package vhost

import (
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyTheFirstAttemptOfAHotPlugWaitsForAHeldVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const openTime = 12 * time.Second
		k := &Socket{server: New(Config{})}
		attempt := func(want time.Duration) {
			s := newSession(k, new(net.UnixConn))
			defer time.AfterFunc(openTime, func() { close(s.volume.tried) }).Stop()
			s.offer()
			_, err := s.getConfig(&message{payload: make([]byte, 12)})
			if waited := time.Since(s.connected); err == nil || waited != want {
				t.Errorf("waited %v, want %v; error: %v", waited, want, err)
			}
		}
		attempt(openTime)
		for range 3 {
			attempt(retryTimeout)
		}
		time.Sleep(retryWindow)
		attempt(openTime)
	})
}
