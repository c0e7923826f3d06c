package balance

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestLaterRanksStopSooner(t *testing.T) {
	const gib = 1 << 30
	for free, last := range map[uint64]Rank{0: Reclaim, 2 * gib: Urgent, 6 * gib: Client, 9 * gib: Background} {
		f := Fleet{1: {Free: free, Used: 100*gib - free}}
		f.SetAside(2*gib, 5)
		for r := Reclaim; r <= Background; r++ {
			if fits := f.Admit(1, r, gib) == Fits; fits != (r <= last) {
				t.Errorf("with %d GiB free, rank %d fits: %v", free/gib, r, fits)
			}
		}
	}
}

func TestClaimsCountOnASharedFileSystemUntilTheyAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var claims Claims
		f := Fleet{1: {Free: 100, Disk: 7}, 2: {Free: 100, Disk: 7}, 3: {Free: 100}, 4: {Free: 100}}
		expect := func(size uint64, sharer Verdict) {
			t.Helper()
			claims.Apply(f)
			if got, other := f.Admit(2, Background, size), f.Admit(4, Background, size); got != sharer || other != Fits {
				t.Errorf("size %d: %v on the same file system, %v on another", size, got, other)
			}
		}
		claims.Take(3, 90)
		done := claims.Take(1, 90)
		expect(20, Busy)
		done(50)
		expect(20, Fits)
		expect(60, Busy)
		time.Sleep(reportDelay)
		expect(60, Fits)
	})
}
