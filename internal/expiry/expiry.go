// Package expiry decides when the end of a certificate, a token or a budget is worth a warning.
package expiry

import "time"

// Due reports whether something that is valid from start to end has expired or needs renewal. The
// notice is at most a quarter of its life, so that a short-lived credential is no problem while its
// renewal works.
func Due(start, end, now time.Time, notice time.Duration) bool {
	return !now.Before(end) || end.Sub(now) < min(notice, end.Sub(start)/4)
}

// Describe returns "expires on DATE" or "expired on DATE".
func Describe(end, now time.Time) string {
	date := end.UTC().Format("2006-01-02 15:04 MST")
	if now.Before(end) {
		return "expires on " + date
	}
	return "expired on " + date
}

// Near reports whether 90% of a limit is used.
func Near(used, limit uint64) bool { return limit > 0 && used >= limit-limit/10 }
