package packing

import (
	"math/rand/v2"
	"testing"
	"time"

	"pstorage/meta/packpb"
)

const mib = 1 << 20

var (
	fourPlusTwo = goal{scheme: packpb.Scheme{Data: 4, Parity: 2}, replicas: 3, repackPercent: 50}
	actionNames = map[action]string{keep: "keep", hot: "hot", pack: "pack", unpack: "unpack"}
)

// replicatedChunk returns the facts of an idle chunk without a pack.
func replicatedChunk(g goal, size uint64) facts {
	return facts{goal: g, clean: true, own: size, live: size}
}

// packedChunk returns the facts of a chunk right after it was packed.
func packedChunk(g goal, size, shardSize uint64) facts {
	p := &packpb.Pack{Identity: &packpb.Identity{Id: 1, Data: uint32(g.scheme.Data), Parity: uint32(g.scheme.Parity)},
		Shards: make([]*packpb.Shard, g.scheme.Shards()), Compressed: g.compress, DataSize: size, ShardSize: shardSize}
	return facts{goal: g, packs: []*packpb.Pack{p}, clean: true, live: size}
}

func TestDecisionsForAReplicatedChunk(t *testing.T) {
	copies := goal{scheme: packpb.Scheme{Data: 1, Parity: 2}, compress: true, replicas: 3, repackPercent: 50}
	for _, c := range []struct {
		name   string
		change func(*facts)
		want   action
	}{
		{"idle", func(*facts) {}, pack},
		{"being written", func(f *facts) { f.clean = false }, hot},
		{"no encoding", func(f *facts) { f.scheme = packpb.Scheme{} }, keep},
		{"smaller than the overhead", func(f *facts) { f.own, f.live = 16<<10, 16<<10 }, keep},
		{"small, but all are packed", func(f *facts) { f.own, f.live, f.repackPercent = 16<<10, 16<<10, 0 }, pack},
		{"empty, and all are packed", func(f *facts) { f.own, f.live, f.repackPercent = 0, 0, 0 }, keep},
		{"a single replica is smaller", func(f *facts) { f.replicas = 1 }, keep},
		{"compression saves 11%", func(f *facts) { f.goal, f.compressed = copies, 890 }, pack},
		{"compression saves 9%", func(f *facts) { f.goal, f.compressed = copies, 910 }, keep},
	} {
		f := replicatedChunk(fourPlusTwo, 64*mib)
		if c.change(&f); f.decide() != c.want {
			t.Errorf("%s: %s, want %s", c.name, actionNames[f.decide()], actionNames[c.want])
		}
	}
}

// The pack takes 96 MiB, and replicas alone would take 192 MiB. Each overwritten MiB adds three.
func TestDecisionsForAPackedChunk(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*facts)
		want   action
	}{
		{"unchanged", func(*facts) {}, keep},
		{"overwritten below the threshold", func(f *facts) { f.own = 15 * mib }, keep},
		{"overwritten above the threshold", func(f *facts) { f.own = 17 * mib }, pack},
		{"above the threshold, being written", func(f *facts) { f.own, f.clean = 17*mib, false }, hot},
		{"larger than replicas, being written", func(f *facts) { f.own, f.clean = 33*mib, false }, unpack},
		{"larger than replicas, idle", func(f *facts) { f.own = 33 * mib }, pack},
		{"6% larger, almost long idle", func(f *facts) { f.own, f.idle = 2*mib, longIdle-time.Second }, keep},
		{"6% larger, long idle", func(f *facts) { f.own, f.idle = 2*mib, longIdle }, pack},
		{"2% larger, long idle", func(f *facts) { f.own, f.idle = mib*2/3, longIdle }, keep},
		{"half trimmed", func(f *facts) { f.live = 32 * mib }, pack},
		{"all trimmed", func(f *facts) { f.live = 0 }, unpack},
		{"encoding removed", func(f *facts) { f.scheme = packpb.Scheme{} }, unpack},
		{"another scheme", func(f *facts) { f.scheme.Data = 8 }, pack},
		{"another scheme that saves nothing", func(f *facts) { f.scheme = packpb.Scheme{Data: 2, Parity: 3}; f.replicas = 2 }, unpack},
		{"another scheme, being written", func(f *facts) { f.scheme.Parity, f.clean, f.busy = 3, false, true }, unpack},
		{"another scheme, after a rebuild", func(f *facts) { f.scheme.Parity, f.clean = 3, false }, hot},
		{"the same scheme, being written", func(f *facts) { f.clean, f.busy = false, true }, keep},
		{"compression enabled", func(f *facts) { f.compress = true }, pack},
		{"a member lacks the pack", func(f *facts) { f.mixed = true }, pack},
		{"found after a recovery", func(f *facts) { f.packs[0].DataSize, f.packs[0].ShardSize = 0, 0 }, pack},
	} {
		f := packedChunk(fourPlusTwo, 64*mib, 16*mib)
		if c.change(&f); f.decide() != c.want {
			t.Errorf("%s: %s, want %s", c.name, actionNames[f.decide()], actionNames[c.want])
		}
	}
}

// The real size of a pack differs from its estimate. A pack that saves any space must stay.
func TestAnUnchangedChunkIsPackedOnlyOnce(t *testing.T) {
	random, packed := rand.New(rand.NewPCG(1, 1)), 0
	for range 20000 {
		g := goal{scheme: packpb.Scheme{Data: 1 + random.IntN(8), Parity: 1 + random.IntN(3)}, compress: random.IntN(2) == 0,
			replicas: 1 + random.Uint64N(4), repackPercent: []uint64{0, 1, scarcePercent, 50}[random.IntN(4)]}
		size, ratio := 4096*(1+random.Uint64N(1<<16)>>random.IntN(16)), uint64(1000)
		before := replicatedChunk(g, size)
		if g.compress {
			before.compressed, ratio = 1+random.Uint64N(1000), 1+random.Uint64N(1000)
		}
		if before.decide() != pack {
			continue
		}
		pages := size*ratio/1000/uint64(g.scheme.Data)/4096 + 1 + random.Uint64N(3)
		after := packedChunk(g, size, pages*4096)
		if before.wastes(after.packs[0]) {
			continue // it is not installed
		}
		packed++
		after.compressed, after.idle = before.compressed, time.Duration(random.IntN(2))*longIdle
		if got := after.decide(); got != keep {
			t.Fatalf("%+v with %d bytes, estimated at %d/1000, has %d pages in each shard: %s", g, size, before.compressed, pages, actionNames[got])
		}
	}
	if packed < 5000 {
		t.Errorf("only %d chunks were packed", packed)
	}
}
