// Package view prepares what the web console shows: sentences, charts, trees and the commands that
// attach a volume.
//
// # DESIGN
//
// Everything here is a pure function of admin/views, which stat and the other commands
// are made of too. So the console judges nothing by itself.
package view

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/internal/english"
)

// Bytes formats an amount in binary units: "1.6 TiB".
func Bytes(n uint64) string {
	text := size.Format(n)
	unit := strings.IndexFunc(text, unicode.IsLetter)
	return text[:unit] + " " + text[unit:]
}

// Speed formats bytes per second.
func Speed(n uint64) string { return Bytes(n) + "/s" }

// Number formats a whole number with commas between the thousands.
func Number[N int | uint32 | uint64](n N) string {
	text := strconv.FormatUint(uint64(n), 10)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// Count is english.Count with commas between the thousands.
func Count[N int | uint32 | uint64](n N, noun string) string {
	_, noun, _ = strings.Cut(english.Count(n, noun), " ")
	return Number(n) + " " + noun
}

// Latency formats seconds as milliseconds.
func Latency(seconds float64) string {
	switch ms := seconds * 1000; {
	case ms == 0:
		return "0 ms"
	case ms < 0.995:
		return fmt.Sprintf("%.2f ms", ms)
	case ms < 9.95:
		return fmt.Sprintf("%.1f ms", ms)
	default:
		return Number(uint64(ms+0.5)) + " ms"
	}
}

// Rate formats operations per second.
func Rate(n float64) string { return Number(uint64(n + 0.5)) }

// IOPS formats the sum of reads and writes per second.
func IOPS(io views.IO) string { return Rate(io.Reads + io.Writes) }

// Share formats progress as a percentage. It is empty if the total is unknown.
func Share(done, total int64) string {
	if total <= 0 {
		return ""
	}
	return fmt.Sprintf("%.0f%%", Percent(uint64(done), uint64(total)))
}

// Percent returns a share between 0 and 100.
func Percent(part, whole uint64) float64 {
	if whole == 0 {
		return 0
	}
	return min(100, float64(part)*100/float64(whole))
}

// Tone returns the class of the style sheet for a state, a severity or a status.
func Tone(state string) string {
	switch state {
	case "healthy", "up", "active", "running", "ok", "syncing":
		return "good"
	case "blocked", "failure", "offline", "failing", "error", "broken", "service failed", "down", "no leader",
		"damaged", "failed", "two-primaries", "split-brain":
		return "bad"
	case "info", "client", "stopped", "unregistered", "dropped", "drained", "unknown", "waiting", "due", "initializing", "":
		return "plain"
	}
	return "warn"
}

// Clock formats times for a reader. Now is in the reader's zone.
type Clock struct{ Now time.Time }

// When formats a time with as much of its date as the reader needs: "14:02", "May 3, 14:02".
func (c Clock) When(t time.Time) string {
	t = t.In(c.Now.Location())
	switch day := t.Format(time.DateOnly); {
	case day == c.Now.Format(time.DateOnly):
		return t.Format("15:04")
	case day == c.Now.AddDate(0, 0, -1).Format(time.DateOnly):
		return t.Format("yesterday, 15:04")
	case t.Year() == c.Now.Year():
		return t.Format("Jan 2, 15:04")
	}
	return t.Format("Jan 2, 2006, 15:04")
}

// Unix is When for seconds since 1970.
func (c Clock) Unix(seconds int64) string { return c.When(time.Unix(seconds, 0)) }

// Exact formats a time to the second, with its zone.
func (c Clock) Exact(t time.Time) string {
	return t.In(c.Now.Location()).Format("2006-01-02 15:04:05 MST")
}
