package meta

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestLagIsTheAgeOfTheOldestEntryThatAServerLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for behind, want := range map[uint64]time.Duration{0: 0, 50: 0, 1000: 9 * time.Second} {
			var l lag
			for committed := uint64(1000); committed < 30_000; committed += 100 {
				time.Sleep(time.Second)
				l.note(committed-behind, committed, 0)
			}
			if got := l.length(time.Now()); got != want {
				t.Errorf("%d entries behind, of 100 a second: %v, want %v", behind, got, want)
			}
			if l.note(30_000, 30_000, time.Minute); l.length(time.Now()) != time.Minute {
				t.Error("a server of an idle cluster does not lag although it hears nothing")
			}
		}
	})
}
