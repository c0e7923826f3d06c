package sim

import (
	"slices"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/chunkdamage"
	"pstorage/meta/fsm"
)

// The damage sweep of chunk files. Package store tries every combination on one replica.

// fileDamage has the arguments of damageFile.
type fileDamage struct {
	kind  string
	depth int
	block int64
}

// damageFile damages one of a server's files of a chunk, counted from the top.
func (s *stage) damageFile(c *chunkServer, k fsm.ChunkKey, depth int, kind chunkdamage.Kind, b int64) {
	names := c.filesOf(k)
	s.trace.logf("script", "%s: %s at depth %d of %v", c.name, kind.Name, depth, names)
	s.need(kind.Apply(c.disk, names[len(names)-1-depth], uint32(b)))
}

// whileStopped runs a step while some servers are down, or none.
func (s *stage) whileStopped(servers []*chunkServer, step func()) {
	for _, c := range servers {
		s.kill(c, false)
	}
	step()
	for _, c := range servers {
		s.need(c.back())
		s.until("the server is up", func() bool { return s.isUp(c) })
	}
}

func (s *stage) readsFrom(v *volume, near *chunkServer) {
	a := s.open(v, near)
	a.does(a.reads(0, few...))
	a.closes()
}

func (s *stage) wantIntact(c *chunkServer, k fsm.ChunkKey, after string) {
	if v, err := c.store.Verify(chunkID(k), func(int) error { return nil }, nil); err != nil || v.Bad > 0 {
		s.wrong("%s: a scrub has left %d bad blocks on %s: %v", after, v.Bad, c.name, err)
	}
}

func (s *stage) scrubRepairs(v *volume, after string) {
	s.scrubsClean()
	s.until("the chunk has three replicas", func() bool {
		m := s.members(v, 0)
		return len(m) == 3 && !slices.ContainsFunc(m, func(c *chunkServer) bool { return !s.serves(c, v) })
	})
	for _, c := range s.members(v, 0) {
		s.wantIntact(c, fsm.ChunkKey{File: v.file}, after)
	}
}

// overlay gives the top layer a written, an absent and a discarded block of few.
func (s packStage) overlay() {
	s.use(func(a *actor) {
		a.writes(0, few[0])()
		a.clear(block.Discard, few[2]*blockSectors, blockSectors)
	})
}

func TestDamageSweepOfReplicas(t *testing.T) {
	for n, layer := range []struct {
		name  string
		depth int
		below func(*packStage)
	}{
		{"top layer", 0, (*packStage).snapshot},
		{"frozen layer", 1, (*packStage).snapshot},
		{"clone", 0, func(s *packStage) { s.v = s.cloned() }},
		{"above a pack", 0, func(s *packStage) {
			s.writeAll()
			s.pack()
			s.configure(map[string]string{"mds.pack.repack_percent": "1000"})
		}},
	} {
		t.Run(layer.name, func(t *testing.T) {
			playWithoutFindings(t, 1, withPacks(func(s packStage) {
				layer.below(&s)
				s.overlay()
				for i, kind := range chunkdamage.All() { // over all layers, each kind meets each case
					stopped, read := (i+n)%2, (i+n)%4 < 2
					m := s.members(s.v, 0)
					s.whileStopped(m[:stopped], func() { s.damageFile(m[0], fsm.ChunkKey{File: s.v.file}, layer.depth, kind, few[layer.depth]) })
					if read {
						s.readsFrom(s.v, m[0])
					}
					s.scrubRepairs(s.v, kind.Name)
				}
			}))
		})
	}
}

func TestReplicasWithDifferentDamageRepairEachOther(t *testing.T) {
	for name, all := range map[string][3]fileDamage{
		"tables":  {{"table sector zeroed", 0, 0}, {"table sector zeroed", 0, 255}, {"table page punched", 1, 0}},
		"headers": {{"header sector zeroed", 0, 0}, {"header bit flipped", 0, 0}, {"header of another chunk", 0, 0}},
		"files":   {{"file deleted", 0, 0}, {"table truncated", 1, 0}, {"file of another layer", 1, 0}},
		"mixed":   {{"file deleted", 0, 0}, {"table of an empty layer", 0, 255}, {"data bit flipped", 0, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			playWithoutFindings(t, 1, withPacks(func(s packStage) {
				s.snapshot()
				s.overlay()
				m := s.members(s.v, 0)
				s.whileStopped(m, func() {
					for i, d := range all {
						s.damageFile(m[i], fsm.ChunkKey{File: s.v.file}, d.depth, chunkdamage.Named(d.kind), d.block)
					}
				})
				if name == "tables" { // every block can still be read from some replica
					s.readsFrom(s.v, m[0])
				}
				a := s.open(s.v, m[0])
				blocktest.Do(a.dev, blocktest.Read(0, chunkSize)) // it may fail, and asks for drops
				a.closes()
				s.scrubRepairs(s.v, name)
				s.readsFrom(s.v, nil)
			}))
		})
	}
}

// TestADamagedUnusedLayerFailsNoWrite damages a layer that was created for a snapshot that was
// never taken. It then seems to have data, which freezes the layer below.
func TestADamagedUnusedLayerFailsNoWrite(t *testing.T) {
	playWithoutFindings(t, 1, withPacks(func(s packStage) {
		m := s.members(s.v, 0)
		s.use(func(a *actor) {
			a.writes(0, few[0])()
			s.view(func(v *fsm.View) {
				n := v.Node(s.v.file)
				for _, c := range m {
					s.need(c.store.BeginLayer(s.v.file, n.Epoch, slices.Max(n.Layers)+1))
				}
			})
		})
		s.whileStopped(m[:1], func() { s.damageFile(m[0], fsm.ChunkKey{File: s.v.file}, 0, chunkdamage.Named("table bit flipped"), 0) })
		s.write(few...)
		s.scrubRepairs(s.v, "the damage")
		s.readsFrom(s.v, nil)
	}))
}

func TestDamageSweepOfShards(t *testing.T) {
	for n, region := range []string{"index", "body"} {
		t.Run(region, func(t *testing.T) {
			playWithoutFindings(t, 1, withPacks(func(s packStage) {
				p := s.pack()
				for i, kind := range chunkdamage.All() {
					number := i % len(p.Shards)
					c := s.server(p.Shards[number].Server)
					s.whileStopped([]*chunkServer{c}[:(i+n)%2], func() { s.damageFile(c, fsm.ShardKey(p.Name(number)), 0, kind, int64(n)<<20/block.Size) })
					if i%4 < 2 {
						s.readsFrom(s.v, nil)
					}
					s.scrubsClean()
					p = s.awaitPacked()
					s.wantIntact(s.server(p.Shards[number].Server), fsm.ShardKey(p.Name(number)), kind.Name)
				}
			}))
		})
	}
}
