package cmdutil

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestProgressIsPrintedAtIntervals(t *testing.T) {
	const first, second = "db: 1MiB of 4MiB (25%)\n", "packs: 2048 of 4096 (50%)\n"
	for _, c := range []struct {
		terminal, json bool
		want           string
	}{{true, false, first + second}, {false, false, second}, {true, true, ""}} {
		synctest.Test(t, func(t *testing.T) {
			var out strings.Builder
			p := (&Env{Err: &out, Interactive: c.terminal, JSON: c.json}).NewProgress()
			p.Bytes("db", 0, 4<<20)
			time.Sleep(terminalInterval)
			p.Bytes("db", 1<<20, 4<<20)
			p.Bytes("db", 2<<20, 4<<20)
			time.Sleep(logInterval)
			p.Count("packs", 2048, 4096)
			if out.String() != c.want {
				t.Errorf("%+v: got %q", c, &out)
			}
		})
	}
}

func TestABandwidthLimitNeedsItsUnit(t *testing.T) {
	const refused = 1
	for text, want := range map[string]bandwidthFlag{"64K": 64 << 10, "50M": 50 << 20, "0": 0, "none": 0, "50": refused, "-1M": refused, "fast": refused} {
		got := bandwidthFlag(refused)
		if err := got.Set(text); got != want || (err != nil) != (want == refused) {
			t.Errorf("%q: got %d, %v", text, got, err)
		}
	}
}
