package activity

import (
	"math"
	"time"

	"pstorage/meta/metapb"
)

const (
	// speedSpan is the working time of a disk over which its service time is averaged. Idle time does
	// not count, so an idle disk keeps its result.
	speedSpan = time.Hour
	// speedEvidence is how long a disk must have worked before there is a result.
	speedEvidence = 10 * time.Minute
	// minWork is the number of transfers per second below which a disk counts as idle.
	minWork = 5
	// transferBytes is the amount of data that counts as one more transfer. A rotating disk moves
	// about this much in the time of one seek.
	transferBytes = 1 << 20
	// minService is the service time below which all disks count as equally fast. The service time of
	// an SSD depends more on its queue depth than on the device.
	minService = time.Millisecond
)

// SpeedMeter estimates the service time of a disk: how long one transfer keeps it busy. Unlike
// latency, this does not grow with the queue, so a busy disk does not appear to be slow. The zero
// value is ready for use.
type SpeedMeter struct {
	last   time.Time
	worked time.Duration // up to speedSpan
	mean   float64       // of the logarithms, so that a short stall has little effect
}

// Resume continues from the result of an earlier process.
func (m *SpeedMeter) Resume(service time.Duration) {
	m.worked, m.mean = speedSpan, math.Log(float64(max(service, minService)))
}

// add records the current load of the disk, and its transfers per second.
func (m *SpeedMeter) add(now time.Time, load *metapb.DiskLoad, transfers float64) {
	passed := min(now.Sub(m.last), Span)
	m.last = now
	work := transfers + float64(load.GetReadBytes()+load.GetWriteBytes())/transferBytes
	if work < minWork || passed <= 0 {
		return
	}
	// The kernel rounds the busy time up to clock ticks, but it measures the queue time exactly.
	busy := float64(min(load.Busy, load.Queue))
	service := max(busy/work*float64(time.Second), float64(minService))
	m.worked = min(m.worked+passed, speedSpan)
	m.mean += (math.Log(service) - m.mean) * float64(passed) / float64(m.worked)
}

// Service returns the service time, or 0 if the disk has not worked long enough.
func (m *SpeedMeter) Service() time.Duration {
	if m.worked < speedEvidence {
		return 0
	}
	return time.Duration(math.Exp(m.mean)).Round(time.Microsecond)
}
