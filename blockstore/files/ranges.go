package files

import (
	"fmt"
	"math"
	"syscall"
	"time"
	"unicode/utf8"
)

// checkText fails with the given number if a name is not UTF-8. The protocol cannot carry such a
// name, so no file has it.
func checkText(number syscall.Errno, names ...string) error {
	for _, name := range names {
		if !utf8.ValidString(name) {
			return fmt.Errorf("name %q is not valid UTF-8: %w", name, number)
		}
	}
	return nil
}

// maxSeconds is the furthest distance from 1970 that a count of nanoseconds can hold in full.
const maxSeconds = math.MaxInt64/int64(time.Second) - 1

// nanoseconds converts an optional time. Like local file systems, it clamps one that is out of
// range, which here is the years 1677 to 2262.
func nanoseconds(t *time.Time) *int64 {
	if t == nil {
		return nil
	}
	if seconds := min(max(t.Unix(), -maxSeconds), maxSeconds); seconds != t.Unix() {
		return new(seconds * int64(time.Second))
	}
	return new(t.UnixNano())
}
