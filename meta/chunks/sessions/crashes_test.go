package sessions

import (
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/fsm"
)

func TestAFailedLastResortIsTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, k := &Session{}, fsm.ChunkKey{File: 2}
		s.SetHealth(k, MachineDied)
		for range 2 {
			s.Unusable(k)
			if time.Sleep(unusableRetry - time.Second); s.Crash(k).MayBeCleared() {
				t.Fatal("other members get no turn")
			}
			if time.Sleep(time.Second); !s.Crash(k).MayBeCleared() || s.Health(k) != Missing {
				t.Fatalf("after the pause: %+v, health %v", s.Crash(k), s.Health(k))
			}
		}
	})
}
