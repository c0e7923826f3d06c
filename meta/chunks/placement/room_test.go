package placement

import (
	"fmt"
	"math/bits"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"pstorage/meta/chunks/topology"
	"pstorage/meta/fsm"
)

// filled places data unit by unit, in the domains with most free space, until a unit does not fit.
func filled(all []Candidate, domain string, replicas int) (n uint64) {
	left := map[string]uint64{}
	for i := range all {
		left[all[i].Domain(domain)] += all[i].Free
	}
	for ; ; n++ {
		var names []string
		for name, free := range left {
			if free > 0 {
				names = append(names, name)
			}
		}
		if len(names) < replicas {
			return n
		}
		slices.SortFunc(names, func(a, b string) int { return int(left[b]) - int(left[a]) })
		for _, name := range names[:replicas] {
			left[name]--
		}
	}
}

func TestRoomIsAsMuchAsFits(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		all := anyServers(t)
		domain := rapid.SampledFrom(topology.Domains).Draw(t, "domain")
		replicas := rapid.IntRange(1, 5).Draw(t, "replicas")
		if got, want := Room(all, domain, replicas), filled(all, domain, replicas); got != want {
			t.Fatalf("%d, and %d can be placed", got, want)
		}
	})
}

func TestNewChunksGetAsManyReplicasAsServersAllow(t *testing.T) {
	hosts := []Candidate{{Place: place(1, "a")}, {Place: place(2, "a")}, {Place: place(3, "b")}}
	p := fsm.Policy{Norm: 3, Min: 1, Domain: topology.Host}
	if n, domain := Replicas(hosts, p, true); n != 2 || domain != topology.Host {
		t.Errorf("%d by %s", n, domain)
	}
	if n, domain := Replicas(hosts, p, false); n != 3 || domain != topology.Disk {
		t.Errorf("hosts are advisory: %d by %s", n, domain)
	}
	if n, _ := Replicas(hosts[:1], fsm.Policy{Norm: 3, Min: 2, Domain: topology.Host}, true); n != 2 {
		t.Errorf("%d, and the least is 2", n)
	}
}

// limit tries every way to place units of data.
func limit(free [4]uint64, replicas int, known map[[4]uint64]uint64) (best uint64) {
	if n, ok := known[free]; ok {
		return n
	}
	for chosen := range 1 << len(free) {
		left, ok := free, bits.OnesCount(uint(chosen)) == replicas
		for i := range left {
			if chosen>>i&1 == 1 {
				ok = ok && left[i] > 0
				left[i]--
			}
		}
		if ok {
			best = max(best, 1+limit(left, replicas, known))
		}
	}
	known[free] = best
	return best
}

func TestNoWayOfPlacingDataBeatsRoom(t *testing.T) {
	for replicas := 1; replicas <= 4; replicas++ {
		known := map[[4]uint64]uint64{}
		for n := range 6 * 6 * 6 * 6 {
			free := [4]uint64{uint64(n % 6), uint64(n / 6 % 6), uint64(n / 36 % 6), uint64(n / 216)}
			var all []Candidate
			for i, f := range free {
				all = append(all, Candidate{Place: place(uint32(i+1), fmt.Sprint(i)), Free: f})
			}
			if got, want := Room(all, topology.Host, replicas), limit(free, replicas, known); got != want {
				t.Fatalf("%d replicas in %v: %d, and %d can be placed", replicas, free, got, want)
			}
		}
	}
}

// The cases of the administrator's guide.
func TestUnequalDomainsLimitTheRoom(t *testing.T) {
	for _, c := range []struct {
		free     []uint64
		replicas int
		want     uint64
	}{{[]uint64{10, 20, 30, 100, 100}, 3, 60}, {[]uint64{200, 500, 1000}, 3, 200}, {[]uint64{200, 500, 1000}, 2, 700}} {
		var all []Candidate
		for i, f := range c.free {
			all = append(all, Candidate{Place: place(uint32(i+1), fmt.Sprint(i)), Free: f})
		}
		if got := Room(all, topology.Host, c.replicas); got != c.want {
			t.Errorf("%d replicas in %v: %d, want %d", c.replicas, c.free, got, c.want)
		}
	}
}
