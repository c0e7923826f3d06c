package packing

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyAReadDecidesWhetherAPackIsReadable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, errRead := newKeeper(&cluster{log: slog.New(slog.DiscardHandler)}), errors.New("bad blocks overlap")
		two := repair{spare: -1, patchy: true, needs: []need{damaged, damaged, sound}}
		three := repair{spare: -2, patchy: true, needs: []need{damaged, damaged, damaged}}
		for _, c := range []struct {
			name                 string
			wait                 time.Duration
			pack                 repair
			result, read         error
			verifies, unreadable bool
		}{
			{name: "enough healthy shards", pack: repair{patchy: true}, result: errNoPlace},
			{name: "scattered damage", pack: two, result: errNoPlace, verifies: true},
			{name: "next attempt", wait: repairPause, pack: two, result: errNoPlace},
			{name: "another shard", pack: three, result: errors.New("the disk is full"), verifies: true},
			{name: "more bad blocks", wait: minVerdict, pack: three, result: errNoPlace, read: errRead, verifies: true, unreadable: true},
			{name: "still lost", wait: repairPause, pack: three, result: errNoPlace, unreadable: true},
			{name: "repaired", pack: three},
			{name: "lost in a repair", pack: two, result: errLost, unreadable: true},
			{name: "the disk has recovered", pack: two, result: errNoPlace, verifies: true},
		} {
			time.Sleep(c.wait)
			verified := false
			k.diagnose(c.pack, c.result, func() error { verified = true; return c.read })
			if got := k.verdictOn(c.pack.pack).unreadable; got != c.unreadable || verified != c.verifies {
				t.Errorf("%s: unreadable: %v, verified: %v", c.name, got, verified)
			}
		}
	})
}
