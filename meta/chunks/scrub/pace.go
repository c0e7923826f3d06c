package scrub

import (
	"time"

	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/scrubpb"
)

const (
	day = 24 * time.Hour
	// period is the time within which all data must be scrubbed. A periodic run aims for
	// plannedDuration, which leaves time for outages.
	period          = 30 * day
	plannedDuration = 24 * day
	// minChunks keeps a small cluster from being scrubbed all the time: it counts as having this many
	// chunks, which take a day at the default pace.
	minChunks = 2880
	// rateFactor is the bandwidth that a run needs for each stored byte. It reads the byte twice, and
	// half of the time a server waits for the others.
	rateFactor = 4
)

// chunkInterval is the time for one chunk of a periodic run.
func chunkInterval(chunks uint64, set config.Settings) time.Duration {
	return min(time.Minute/time.Duration(max(set.VerifyChunks, 1)), plannedDuration/time.Duration(max(chunks, 1)))
}

// readRate returns the bytes per second that a server may read, given the bytes on the fullest one.
// The default grows with the disks, but a limit that the administrator has set holds.
func readRate(parameters map[string]string, fullest uint64) uint64 {
	rate := config.Parse(parameters).VerifyRate
	if rate != config.Parse(nil).VerifyRate {
		return rate
	}
	return max(rate, rateFactor*fullest/uint64(plannedDuration.Seconds()))
}

func isPeriodicDue(v *fsm.View, state *scrubpb.State, set config.Settings) bool {
	// The absolute value keeps a date from a wrong clock from suspending scrubs.
	return countChunks(v) > 0 && since(v, state.LastStarted).Abs() >= minChunks*chunkInterval(minChunks, set)
}

// since returns the age of a date. 0 stands for the creation of the first chunk server.
func since(v *fsm.View, unix int64) time.Duration {
	if unix == 0 {
		servers := v.Servers()
		if len(servers) == 0 {
			return 0
		}
		unix = servers[0].Created
	}
	return time.Since(time.Unix(unix, 0))
}
