package history

import (
	"time"

	"pstorage/meta/metapb"
)

const (
	// leastBasis is the shortest time from which a rate is extrapolated.
	leastBasis = time.Hour
	// horizon is how far ahead a forecast looks.
	horizon = 10 * 365 * 24 * time.Hour
	// capacityNoise: the capacity counts as the same if it changes by less than one part in so many.
	capacityNoise = 1000
)

// forecast extrapolates how fast users have taken allocatable space. It returns nil if too little
// is known.
func forecast(day []*metapb.Sample, now time.Time) *metapb.Forecast {
	var taken, seconds float64
	var left uint64
	for i := 1; i < len(day); i++ {
		before, after := day[i-1], day[i]
		if after.AllocatableTotal > 0 {
			left = after.Allocatable
		}
		if steady(before, after) {
			taken += float64(before.Allocatable) - float64(after.Allocatable)
			seconds += float64(after.StartUnix - before.StartUnix)
		}
	}
	if seconds < leastBasis.Seconds() {
		return nil
	}
	rate := taken / seconds
	f := &metapb.Forecast{BytesPerDay: int64(rate * Kept.Seconds()), BasisSeconds: uint32(seconds)}
	if rate > 0 && float64(left)/rate < horizon.Seconds() {
		f.FullUnix = now.Unix() + int64(float64(left)/rate)
	}
	return f
}

// steady tells whether only users have changed the space between two samples. Servers that come or
// go change it too, and so do copies that are rebuilt.
func steady(a, b *metapb.Sample) bool {
	return sameCapacity(a, b) && a.DegradedChunks+b.DegradedChunks == 0
}

// sameCapacity reports whether two samples describe the same servers.
func sameCapacity(a, b *metapb.Sample) bool {
	change := max(a.AllocatableTotal, b.AllocatableTotal) - min(a.AllocatableTotal, b.AllocatableTotal)
	return a.AllocatableTotal > 0 && change <= a.AllocatableTotal/capacityNoise && a.ServersUp == b.ServersUp
}
