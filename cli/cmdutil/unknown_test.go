package cmdutil

import (
	"testing"
)

func TestSlipsBetweenWords(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want int
	}{{"", "", 0}, {"stat", "stat", 0}, {"statt", "stat", 1}, {"tsat", "stat", 1}, {"", "ls", 2}, {"creat", "create", 1}, {"abc", "xyz", 3}, {"ca", "abc", 3}} {
		if got := slips(c.a, c.b); got != c.want || slips(c.b, c.a) != got {
			t.Errorf("%q and %q: %d, want %d", c.a, c.b, got, c.want)
		}
	}
}
