package config

import (
	"fmt"
	"time"
)

// Limits of other packages: a parameter may be set beyond them, but then has less effect than it
// says.
const (
	keptFree     = 5   // percent of its disk that a chunk server leaves free itself (cs/store)
	soonestAway  = 5   // seconds of silence after which a chunk server counts as away (meta/chunks/sessions)
	soonestTaken = 10  // seconds before a front end's volumes are taken from it (meta/chunks/recovery)
	mostStreams  = 128 // chunks that are rebuilt onto one server at a time (meta/chunks/recovery)
	usualChunk   = 64 << 20
)

// limits returns, by parameter, a note on how far the present value has no effect; empty if it has
// its full effect.
var limits = map[string]func(s Settings) string{
	"mds.alloc.fill_margin": func(s Settings) string {
		return when(s.FillMargin < keptFree, "chunk servers always keep %d percent free, so a lower value has no effect", keptFree)
	},
	"mds.wd.offline_tout": func(s Settings) string {
		return when(s.OfflineAfter < soonestAway*time.Second, "a chunk server is considered unreachable only after %d s, so a "+
			"lower value has no effect", soonestAway)
	},
	"mds.wd.takeover_tout": func(s Settings) string {
		return when(s.TakeOverAfter < soonestTaken*time.Second, "volumes are taken over after %d s at the earliest, so a "+
			"lower value has no effect", soonestTaken)
	},
	"mds.wd.recovery_streams": func(s Settings) string {
		return when(s.RecoveryStreams > mostStreams, "a chunk server receives at most %d chunks at a time, so a higher value "+
			"has little effect", mostStreams)
	},
	"mds.wd.verify_chunks": func(s Settings) string {
		limit := s.VerifyRate * 60 / usualChunk
		return when(s.VerifyRate > 0 && uint64(s.VerifyChunks) > max(limit, 1),
			"mds.wd.verify_rate allows about %d chunks of 64 MiB per minute, so a higher value has no effect", limit)
	},
}

func when(is bool, format string, args ...any) string {
	if !is {
		return ""
	}
	return fmt.Sprintf(format, args...)
}

// Notes returns, by parameter, the notes on values that do not have their full effect.
func Notes(set map[string]string) map[string]string {
	out, s := map[string]string{}, Parse(set)
	for name, limit := range limits {
		if _, is := set[name]; !is {
			continue
		}
		if note := limit(s); note != "" {
			out[name] = note
		}
	}
	return out
}
