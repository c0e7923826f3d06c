package iscsi

import (
	"testing"
	"time"
	"unsafe"
)

// atWall is a moment as the clocks tell it after the wall clock was moved by so many seconds:
// package time keeps these above bit 30 of its first word, and the monotonic clock in the second.
func atWall(now time.Time, seconds int64) time.Time {
	*(*uint64)(unsafe.Pointer(&now)) += uint64(seconds << 30)
	return now
}

// A change of the wall clock, by hand or by a time server, ends no session, whether it is idle or
// its initiator is sending.
func TestAStepOfTheWallClockEndsNoSession(t *testing.T) {
	for _, seconds := range []int64{3600, -3600} {
		s := &session{since: time.Now()}
		s.now = func() time.Time { return atWall(time.Now(), seconds) }
		if moved := s.now().Unix() - time.Now().Unix(); moved < seconds-1 || moved > seconds+1 || s.now().Sub(s.since) > time.Minute {
			t.Fatalf("the wall clock was moved by %d s, not %d", moved, seconds)
		}
		s.lastSeen.Store(s.elapsed(time.Now()))
		w := &task{}
		w.state.Store(taskReceiving)
		w.lastData.Store(s.elapsed(time.Now()))
		s.tasks = []*task{w}
		s.tick() // it has nothing to end the session with
	}
}

func TestASpanningTargetEndsASilentSessionSoon(t *testing.T) {
	onTwoHosts(t, func(t *testing.T, x *twoHosts) {
		c := x.login(0, "silent")
		start := time.Now()
		if r := c.receive(); r.opcode() != opNopIn {
			t.Fatalf("instead of a ping: %x", r.header)
		}
		c.closed()
		if took := time.Since(start); took < 12*time.Second || took > 14*time.Second {
			t.Errorf("the session has ended after %v", took)
		}
	})
}
