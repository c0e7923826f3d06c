package balance

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"pstorage/meta/chunks/placement"
	"pstorage/meta/chunks/topology"
)

const diskReplicas = 10000

// fleetOf returns empty servers, numbered from 1, with these service times in milliseconds.
func fleetOf(services ...time.Duration) Fleet {
	f := Fleet{}
	for i, ms := range services {
		id := uint32(i + 1)
		f[id] = &Server{Server: id, Active: true, Free: diskReplicas, Service: ms * time.Millisecond}
	}
	f.RateDisks()
	return f
}

// grow places chunks of three replicas, each of size 1.
func (f Fleet) grow(chunks int, random *rand.Rand) {
	for range chunks {
		for _, id := range placement.Pick(f.Candidates(), 3, placement.Want{Domain: topology.Disk}, nil, random) {
			s := f[id]
			s.Used, s.Replicas, s.Free = s.Used+1, s.Replicas+1, s.Free-1
		}
		f.RateDisks()
	}
}

func TestDisksAreRatedWithinTheirTier(t *testing.T) {
	for name, c := range map[string]struct {
		services []time.Duration
		want     []float64
	}{
		"similar disks":        {[]time.Duration{8, 9, 12}, []float64{0, 0, 0}},
		"one slow disk":        {[]time.Duration{4, 4, 12}, []float64{0, 0, 0.5}},
		"mostly slow disks":    {[]time.Duration{1, 100, 100, 0}, []float64{0, maxHandicap, maxHandicap, maxHandicap}},
		"old servers":          {[]time.Duration{0, 4, 4, 12}, []float64{0, 0, 0, 0.5}},
		"only one is measured": {[]time.Duration{0, 0, 50}, []float64{0, 0, 0}},
	} {
		f := fleetOf(c.services...)
		for i, want := range c.want {
			if got := f[uint32(i+1)].Handicap; math.Abs(got-want) > 1e-9 {
				t.Errorf("%s: server %d has a handicap of %v, want %v", name, i+1, got, want)
			}
		}
	}
	f := fleetOf(1, 1, 8, 8)
	f[3].Tier, f[4].Tier = 1, 1
	if f.RateDisks(); f[3].Handicap != 0 {
		t.Errorf("a disk was compared with another tier: %v", f[3].Handicap)
	}
}

func TestASlowDiskGetsFewerReplicasAndRebalancingAgrees(t *testing.T) {
	f, random := fleetOf(4, 4, 4, 4, 4, 40), rand.New(rand.NewPCG(1, 2))
	for range 4 {
		if f.grow(2500, random); NewLedger(f).Uneven(Begin) {
			t.Fatalf("rebalancing begins with %d replicas on the slow disk and %d on another", f[6].Used, f[1].Used)
		}
	}
	if slow, fast := f[6].Used, f[1].Used; slow > fast*6/10 || slow < fast/4 {
		t.Errorf("the slow disk has %d replicas, and another has %d", slow, fast)
	}
	if f.grow(7000, random); f[6].Handicap != 0 || !NewLedger(f).Uneven(Begin) {
		t.Errorf("the space of the slow disk stays unused in a nearly full tier: %+v", f[6])
	}
}

func TestAHandicapAloneMovesNoData(t *testing.T) {
	f := fleetOf(4, 4, 4, 40)
	for used, uneven := range map[uint64]bool{0: true, 1000: false, 2500: false, 4000: false, 5500: true} {
		for _, s := range f {
			s.Used, s.Replicas, s.Free = 4000, 4000, diskReplicas-4000
		}
		f[4].Used, f[4].Replicas, f[4].Free = used, used, diskReplicas-used
		if f.RateDisks(); NewLedger(f).Uneven(End) != uneven {
			t.Errorf("with %d replicas on the slow disk, uneven is %v", used, !uneven)
		}
	}
}
