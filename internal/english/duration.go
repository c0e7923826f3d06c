package english

import (
	"fmt"
	"time"
)

const day = 24 * time.Hour

// A unit expresses the durations that are at least from.
type unit struct {
	name       string
	size, from time.Duration
}

var (
	shortUnits = []unit{{"s", time.Second, 0}, {"min", time.Minute, 2 * time.Minute}, {"h", time.Hour, 2 * time.Hour}, {"days", day, 2 * day}}
	longUnits  = []unit{{"second", time.Second, 0}, {"minute", time.Minute, time.Minute}, {"hour", time.Hour, 90 * time.Minute},
		{"day", day, 2 * day}, {"month", 30 * day, 90 * day}, {"year", 365 * day, 730 * day}}
)

// Duration returns d in one unit, rounded to the nearest: "45 s", "4 min", "3 h", "2 days".
func Duration(d time.Duration) string {
	n, name := inLargestUnit(max(d, time.Second), shortUnits)
	return fmt.Sprintf("%d %s", n, name)
}

// LongDuration is like Duration, but spells out the unit: "12 minutes", "3 months".
func LongDuration(d time.Duration) string {
	n, name := inLargestUnit(max(d, 0), longUnits)
	return Count(n, name)
}

// TwoUnits returns seconds in their two largest units, aligned for a column: "3d  4h", "0m 45s".
func TwoUnits(seconds uint64) string {
	days, hours, minutes := seconds/86400, seconds/3600%24, seconds/60%60
	switch {
	case days > 0:
		return fmt.Sprintf("%dd %2dh", days, hours)
	case hours > 0:
		return fmt.Sprintf("%dh %2dm", hours, minutes)
	}
	return fmt.Sprintf("%dm %2ds", minutes, seconds%60)
}

func inLargestUnit(d time.Duration, units []unit) (n int64, name string) {
	for _, u := range units {
		if d >= u.from {
			n, name = int64(d.Round(u.size)/u.size), u.name
		}
	}
	return n, name
}
