package store

import (
	"testing"
	"time"

	"pstorage/cs/storeapi"
)

// watch leaves an unsynced write in the replica, and begins to watch it.
func (p *packSite) watch() time.Time {
	p.t.Helper()
	p.write(bs, pattern(4, bs))
	quiet, err := p.s.Packing().Watch(idA, p.at.Version)
	must(p.t, err)
	return quiet
}

func TestAQuietReplicaIsSyncedAndLeavesTheActivityLog(t *testing.T) {
	bothWays(t, func(t *testing.T) {
		p := newPackSite(t, 1)
		quiet := p.watch()
		p.check() // reads do not count
		if again, err := p.s.Packing().Watch(idA, p.at.Version); err != nil || !again.Equal(quiet) {
			t.Fatalf("quiet since %v (%v), want %v", again, err, quiet)
		}
		must(t, p.s.Packing().Clean(idA, p.at.Version, quiet, p.at.Layer))
		p.restart(true)
		if !p.state().Clean {
			t.Error("the replica is still in the activity log")
		}
		p.check()
	})
}

func TestAReplicaThatChangedSinceItsComparisonStaysInTheActivityLog(t *testing.T) {
	for name, event := range map[string]func(*packSite){
		"write": func(p *packSite) { p.write(0, pattern(5, bs)) },
		"trim":  func(p *packSite) { p.trim(0, bs) },
	} {
		t.Run(name, func(t *testing.T) {
			p := newPackSite(t, 1)
			quiet := p.watch()
			event(p)
			wantErr(t, p.s.Packing().Clean(idA, p.at.Version, quiet, p.at.Layer), ErrUnsealed)
			if p.state().Clean {
				t.Error("the replica has left the activity log")
			}
		})
	}
}

func TestAComparisonCountsOnlyForItsVersionAndLayers(t *testing.T) {
	p := newPackSite(t, 1)
	quiet := p.watch()
	wantErr(t, p.s.Packing().Clean(idA, 2, quiet, 2), storeapi.ErrStaleVersion{Have: 1})
	wantErr(t, p.s.Packing().Clean(idA, 1, quiet, 1), ErrUnsealed) // layer 2 has blocks
}
