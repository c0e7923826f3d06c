package history

import (
	"math"
	"testing"
	"time"

	"pstorage/meta/metapb"
)

// timeline builds the samples of a cluster, one for each minute.
type timeline struct {
	now     time.Time
	left    int64
	total   uint64
	samples []*metapb.Sample
}

// grow lets time pass, in which so many GiB are taken each minute.
func (l *timeline) grow(d time.Duration, perMinute int64) {
	for range d / time.Minute {
		l.now, l.left = l.now.Add(time.Minute), max(0, l.left-perMinute*gib)
		l.samples = append(l.samples, &metapb.Sample{StartUnix: l.now.Unix(), Allocatable: uint64(l.left), AllocatableTotal: l.total})
	}
}

func (l *timeline) growth() (*metapb.Growth, bool) {
	return newOutlook(l.samples[max(0, len(l.samples)-24*60):], l.now).growth()
}

func newTimeline(leftGiB int64) *timeline {
	return &timeline{now: time.Unix(1_800_000_000, 0), left: leftGiB * gib, total: 1 << 50}
}

func TestTheWarningFollowsSustainedGrowth(t *testing.T) {
	const day, never = 24 * time.Hour, 0
	for name, c := range map[string]struct {
		left   int64
		story  func(*timeline)
		fullIn time.Duration
		warn   bool
	}{
		"less than an hour": {60, func(l *timeline) { l.grow(59*time.Minute, 1) }, never, false},
		"steady, for weeks": {21 * 1440, func(l *timeline) { l.grow(day, 1) }, 20 * day, false},
		"steady, for days":  {6 * 1440, func(l *timeline) { l.grow(day, 1) }, 5 * day, true},
		"a young cluster":   {2 * 1440, func(l *timeline) { l.grow(2*time.Hour, 1) }, 46 * time.Hour, false},
		"a burst":           {3000, func(l *timeline) { l.grow(day, 0); l.grow(20*time.Minute, 140) }, never, false},
		"a runaway writer":  {2200, func(l *timeline) { l.grow(day, 0); l.grow(40*time.Minute, 10) }, 3 * time.Hour, true},
		"full":              {100, func(l *timeline) { l.grow(101*time.Minute, 1) }, never, false},
		"a daily cleanup": {3000, func(l *timeline) {
			l.grow(day, 1)
			l.grow(time.Minute, -1440)
			l.grow(12*time.Hour, 1)
		}, never, false},
		"a deletion that helps for hours": {60, func(l *timeline) {
			l.grow(time.Minute, 0)
			l.grow(time.Minute, -1980)
			l.grow(22*time.Hour, 1)
		}, 12 * time.Hour, true},
		"the clock is set forward": {1440 + 2*1440, func(l *timeline) {
			l.grow(12*time.Hour, 1)
			l.now = l.now.Add(10 * time.Hour)
			l.grow(12*time.Hour, 1)
		}, 2 * day, true},
		"disks are added": {2 * 1440, func(l *timeline) {
			l.grow(day, 1)
			l.left, l.total = l.left+29*1440*gib, 2*l.total
			l.grow(time.Minute, 1)
		}, 30 * day, false},
	} {
		l := newTimeline(c.left)
		c.story(l)
		g, warn := l.growth()
		if off := math.Abs(float64(g.GetFullInSeconds()) - c.fullIn.Seconds()); warn != c.warn || off > c.fullIn.Seconds()/20 {
			t.Errorf("%s: warning %v with %v; want %v, and full in %v", name, warn, g, c.warn, c.fullIn)
		}
	}
}

func TestTheWarningDoesNotFlap(t *testing.T) {
	l := newTimeline(500)
	l.grow(2*time.Hour, 0)
	changes, was := 0, false
	step := func(perMinute int64) {
		l.grow(time.Minute, perMinute)
		if _, warn := l.growth(); warn != was {
			changes, was = changes+1, warn
		}
	}
	for minute := range 150 { // the writer pauses half of the time
		step(int64(4 * (1 - minute/13%2)))
	}
	for range 90 {
		step(0)
	}
	if changes != 2 {
		t.Errorf("the warning began or ended %d times", changes)
	}
}
