package sim

import (
	"slices"
	"testing"

	"pstorage/cs/disk/disktest"
	"pstorage/itest/harness/effort"
)

// TestCachesNeverShowAnOldBlock has hosts with read caches take volumes from each other and write
// them, while processes, machines and networks fail, and volumes are cloned and switched.
func TestCachesNeverShowAnOldBlock(t *testing.T) {
	effort.Slow(t)
	faults := slices.Concat(ServerFaults, PowerFaults, NetworkFaults, MetaFaults, ClientFaults, ClientFaults)
	for name, o := range map[string]Options{
		"without faults": {},
		"faults":         {Faults: faults, Snapshots: true, Clones: true},
		"trees":          {Operations: 200},
	} {
		t.Run(name, func(t *testing.T) {
			reads, hits := 0, 0
			for _, seed := range seeds(t, 1) {
				o.Seed, o.Caches = seed, true
				r := Run(t, o)
				report(t, seed, r)
				reads, hits = reads+r.Reads, hits+r.CacheHits
			}
			if t.Logf("%d reads, %d hits", reads, hits); hits == 0 {
				t.Error("the caches have served nothing")
			}
		})
	}
}

// openCached starts a client process with a read cache on an SSD, and opens a volume.
func (s *stage) openCached(v *volume, ssd *disktest.Mem) *actor {
	host := s.newClientHost(len(s.actors) + 1)
	host.ssd = ssd
	return s.openOn(host, v)
}

// cachedAndWritten: a holder writes blocks that it has in its cache.
func cachedAndWritten(s *stage) {
	a := s.openCached(s.volumes[0], disktest.NewMem(1))
	a.does(a.writes(0, few...), a.reads(0, few...), a.reads(0, few...), a.writes(0, few...), a.reads(0, few...))
	a.closes()
}

// cachedAndWrittenElsewhere: another host writes while a cache is closed.
func cachedAndWrittenElsewhere(s *stage) {
	v, ssd := s.volumes[0], disktest.NewMem(1)
	a := s.openCached(v, ssd)
	a.does(a.writes(0, few...), a.reads(0, few...), a.reads(0, few...))
	a.closes()
	b := s.open(v, nil)
	b.does(b.writes(0, few...))
	b.closes()
	a = s.openCached(v, ssd)
	a.does(a.reads(0, few...))
	a.closes()
}

// cachedAndCutOff: a holder with a warm cache is cut off from the metadata servers, and another
// host takes the volume and writes.
func cachedAndCutOff(s *stage) {
	v := s.volumes[0]
	a := s.openCached(v, disktest.NewMem(1))
	a.does(a.writes(0, few...), a.reads(0, few...), a.reads(0, few...))
	s.part(a.p.host.name, s.metaNames(), true)
	b := s.open(v, nil)
	b.does(b.writes(0, few...))
	a.starts(a.reads(0, few...))
	b.leave()
}
