package cmdutil

import (
	"testing"
	"time"
)

func TestAPastTimeIsReadFromAgesTimesAndDates(t *testing.T) {
	now := time.Date(2026, 12, 24, 9, 30, 0, 0, time.FixedZone("", 3600))
	for text, want := range map[string]string{
		"90m": "2026-12-24 08:00:00", "2d": "2026-12-22 09:30:00", "03:00": "2026-12-24 03:00:00", "23:10:05": "2026-12-23 23:10:05",
		"2026-12-01": "2026-12-01 00:00:00", "2026-12-01 03:04": "2026-12-01 03:04:00", "2026-12-01T03:04:00Z": "2026-12-01 04:04:00",
	} {
		if got, err := ParsePastTime("--since", text, now); err != nil || got.In(now.Location()).Format(time.DateTime) != want {
			t.Errorf("%s: %v, %v; want %s", text, got, err, want)
		}
	}
}
