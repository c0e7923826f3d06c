package history

import (
	"slices"
	"time"

	"pstorage/internal/catalog"
	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/internal/review"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

// The growth of the data is measured over the last day, and over the last hour to catch a runaway
// writer. Each period is divided into equal parts, and the parts with the highest and the lowest
// growth are ignored. Everything follows from the samples, so a new leader reaches the same result.
const (
	periodParts  = 12
	dayOutliers  = 2 // at each end, as one burst may straddle two parts
	hourOutliers = 5 // leaves the median

	// A rate raises the warning if it fills the cluster within reach times the period over which it
	// was measured: a week for a day.
	reach = 7
	// minDayBasis is how much of the day must be known before its rate may raise the warning.
	minDayBasis = 6 * time.Hour
	// The warning stays for hold after its cause, unless the free space would last for clearFactor
	// times the limit.
	hold        = 30 * time.Minute
	clearFactor = 2

	// maxGap is the longest time between two samples that counts. The clock may have been set in a
	// longer one.
	maxGap = 5 * time.Minute
)

// interval is the time between two samples in which only users have changed the free space.
type interval struct {
	end    time.Time
	length time.Duration
	taken  float64 // bytes; negative: freed
	left   uint64  // at its end
}

func intervalsOf(day []*metapb.Sample) (all []interval) {
	rebuilding := func(s *metapb.Sample) bool { return s.DegradedChunks > 0 && s.RecoveryBytes > 0 }
	for i := 1; i < len(day); i++ {
		a, b := day[i-1], day[i]
		length := time.Duration(b.StartUnix-a.StartUnix) * time.Second
		if length > 0 && length <= maxGap && sameCapacity(a, b) && !rebuilding(a) && !rebuilding(b) {
			all = append(all, interval{time.Unix(b.StartUnix, 0), length, float64(a.Allocatable) - float64(b.Allocatable), b.Allocatable})
		}
	}
	return all
}

// trend is a rate of growth.
type trend struct {
	rate  float64 // bytes per second
	basis time.Duration
}

// fills reports whether the trend uses up the free space within a time.
func (t trend) fills(left uint64, within time.Duration) bool {
	return t.rate*within.Seconds() > float64(left)
}

// trendOf returns the mean growth of a period without so many of its parts at each end.
func trendOf(period []interval, outliers int) (t trend) {
	for _, in := range period {
		t.basis += in.length
	}
	var taken [periodParts]float64
	var at time.Duration
	for _, in := range period {
		taken[(at+in.length/2)*periodParts/t.basis] += in.taken
		at += in.length
	}
	slices.Sort(taken[:])
	kept := taken[outliers : periodParts-outliers]
	for _, bytes := range kept {
		t.rate += bytes / float64(len(kept)) * periodParts / t.basis.Seconds()
	}
	return t
}

// lastHour returns the most recent hour of intervals, or nil if they are scattered over more than
// two hours.
func lastHour(all []interval) []interval {
	var sum time.Duration
	for i := len(all) - 1; i >= 0 && all[len(all)-1].end.Sub(all[i].end) < 2*time.Hour; i-- {
		if sum += all[i].length; sum >= time.Hour {
			return all[i:]
		}
	}
	return nil
}

// assess returns the trend at the end of the intervals, and whether it calls for a warning.
func assess(all []interval) (t trend, alarming bool) {
	left := all[len(all)-1].left
	if hour := lastHour(all); hour != nil {
		if t = trendOf(hour, hourOutliers); t.fills(left, reach*t.basis) {
			return t, true
		}
	}
	t = trendOf(all, dayOutliers)
	// A large deletion may be a daily job. It counts only if the space lasts until the next one.
	if net := trendOf(all, 0); net.rate < t.rate && !t.fills(left, Kept) {
		t = net
	}
	return t, t.basis >= minDayBasis && t.fills(left, reach*t.basis)
}

// outlook is what the samples say about growth. It is never modified.
type outlook struct {
	minute  time.Time // in which it was computed
	left    uint64    // free space in the last sample
	current trend
	alarms  []trend // of the last hold, the newest first
}

func newOutlook(day []*metapb.Sample, now time.Time) *outlook {
	o := &outlook{minute: now.Truncate(time.Minute)}
	for _, s := range day {
		if s.AllocatableTotal > 0 {
			o.left = s.Allocatable
		}
	}
	all := intervalsOf(day)
	if len(all) > 0 {
		o.current, _ = assess(all)
	}
	for n := len(all); n > 0 && all[len(all)-1].end.Sub(all[n-1].end) <= hold; n-- {
		if t, alarming := assess(all[:n]); alarming {
			o.alarms = append(o.alarms, t)
		}
	}
	return o
}

// growth returns the growth, or nil if too little is known, and whether the warning holds.
func (o *outlook) growth() (g *metapb.Growth, warn bool) {
	t := o.current
	i := slices.IndexFunc(o.alarms, func(t trend) bool { return t.fills(o.left, clearFactor*reach*t.basis) })
	if i >= 0 {
		t = o.alarms[i]
	}
	if t.basis < leastBasis {
		return nil, false
	}
	g = &metapb.Growth{BytesPerDay: int64(t.rate * Kept.Seconds()), BasisSeconds: uint32(t.basis.Seconds())}
	if o.left > 0 && t.fills(o.left, horizon) {
		g.FullInSeconds = max(uint64(float64(o.left)/t.rate), 1)
	}
	return g, i >= 0 && o.left > 0 // a full cluster has a condition of its own
}

func (r *Recorder) outlookIn(v *fsm.View) *outlook {
	now, o := time.Now(), r.outlook.Load()
	if o == nil || !o.minute.Equal(now.Truncate(time.Minute)) {
		o = newOutlook(dayIn(v, r.present(), now), now)
		r.outlook.Store(o)
	}
	return o
}

// Growth returns the sustained rate at which the allocatable space is used up, or nil if too little
// is known.
func (r *Recorder) Growth(v *fsm.View) *metapb.Growth {
	g, _ := r.outlookIn(v).growth()
	return g
}

// Conditions is a health.Source. It warns if the cluster will soon be full.
func (r *Recorder) Conditions(v *fsm.View, add func(health.Condition)) {
	if g, warn := r.outlookIn(v).growth(); warn {
		left := max(time.Duration(g.FullInSeconds)*time.Second, time.Minute)
		add(health.Condition{Code: catalog.SpaceRunningOut,
			What:   "at the current rate of growth, the cluster will be full in about " + english.LongDuration(left),
			Advice: review.SpaceAdvice(v)})
	}
}
