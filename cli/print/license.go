package print

import (
	"fmt"
	"io"
	"strconv"
	"time"

	"pstorage/admin/views"
)

// LicenseText writes a license for people. hwid is the cluster's.
func LicenseText(w io.Writer, hwid string, l *views.License) error {
	l = OneLine(l)
	if _, err := fmt.Fprintf(w, "HWID: %s\n", hwid); err != nil {
		return err
	}
	if l == nil {
		_, err := fmt.Fprintln(w, "No license is installed, so no limits apply.")
		return err
	}
	quote, switched := strconv.Quote, map[bool]int{true: 1}
	fmt.Fprintln(w, "PCSSTOR")
	for _, field := range [][2]any{
		{"status", quote(string(l.Status))}, {"version", "1.0"}, {"expiration", expiration(l.Expiration)}, {"graceperiod", l.GracePeriod},
		{"key_number", quote(l.KeyNumber)}, {"platform", quote("Linux")}, {"product", quote("PCSS")}, {"gracecapacity", l.GraceCapacity},
		{"autorecovery", switched[l.AutoRecovery]}, {"autorebalance", switched[l.AutoRebalance]}, {"snapshots", switched[l.Snapshots]},
		{"capacity", limit(l.Capacity)}, {"replicas", limit(uint64(l.Replicas))}, {"provider", quote(l.Fingerprint)},
	} {
		fmt.Fprintf(w, "        %s=%v\n", field[0], field[1])
	}
	if l.Reason != "" {
		fmt.Fprintf(w, "The license %s.\n", l.Reason)
	}
	return nil
}

const unlimited = `"unlimited"`

func expiration(t time.Time) string {
	if t.IsZero() {
		return unlimited
	}
	return t.Local().Format(`"01/02/2006 15:04:05"`)
}

func limit(n uint64) string {
	return yesNo(n == 0, unlimited, strconv.FormatUint(n, 10))
}
