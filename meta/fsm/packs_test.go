package fsm

import (
	"errors"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"pstorage/meta/chunks/topology"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/packpb"
)

// aPack returns a pack with one parity shard, 2000 bytes of data, and 1000 bytes on each server.
func aPack(id uint64, of ChunkKey, servers ...uint32) *packpb.Pack {
	p := &packpb.Pack{Identity: &packpb.Identity{Id: id, File: of.File, Index: of.Index, Version: 1, Data: uint32(len(servers) - 1), Parity: 1},
		DataSize: 2000, ShardSize: 1000}
	for _, server := range servers {
		p.Shards = append(p.Shards, &packpb.Shard{Server: server})
	}
	return p
}

func packCommand(c *packpb.Change) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_Pack{Pack: c}}
}

func reservePack(id uint64) *fsmpb.Command {
	return packCommand(&packpb.Change{Change: &packpb.Change_Reserve{Reserve: &packpb.Reserve{Pack: id}}})
}

func installPack(p *packpb.Pack) *fsmpb.Command {
	return packCommand(&packpb.Change{Change: &packpb.Change_Install{Install: &packpb.Install{Pack: p, Domain: topology.Host}}})
}

func releasePack(id, version uint64) *fsmpb.Command {
	return packCommand(&packpb.Change{Change: &packpb.Change_Release{Release: &packpb.Release{Packs: []*packpb.Unused{{Id: id, Version: version}}}}})
}

func moveShard(id uint64, number uint32, from, to *packpb.Shard) *fsmpb.Command {
	move := &packpb.MoveShard{Pack: id, Number: number, From: from, To: to, Domain: topology.Host}
	return packCommand(&packpb.Change{Change: &packpb.Change_MoveShard{MoveShard: move}})
}

func foundPacks(all ...*packpb.Pack) *fsmpb.Command {
	return packCommand(&packpb.Change{Change: &packpb.Change_Found{Found: &packpb.Found{Packs: all}}})
}

// packBench is a machine with the table of packs in use.
type packBench struct {
	*bench
	t    *testing.T
	file uint64
}

// newPackBench has servers 1025 to 1031, and a file with two chunks on the first three. Pack 1 of
// chunk 0 is on the next three.
func newPackBench(t *testing.T) packBench {
	b, f := opened(t, 7, 2)
	b.level(t, Level)
	p := packBench{b, t, f.ID}
	p.install(ChunkKey{f.ID, 0})
	return p
}

// apply checks the result of a command, and the derived buckets.
func (b packBench) apply(c any, want error) {
	b.t.Helper()
	if _, err := b.do(c); !errors.Is(err, want) {
		b.t.Fatalf("%v: %v, want %v", c, err, want)
	}
	b.check(b.t)
}

func (b packBench) install(of ChunkKey) {
	b.t.Helper()
	b.apply(installPack(aPack(must[uint64](b.t, b.bench, reservePack(0)), of, 1028, 1029, 1030)), nil)
}

func (b packBench) packs(look func(Packs)) {
	_ = b.View(func(v *View) error { look(v.Packs()); return nil })
}

func (b packBench) wantUsage(file, packs uint64) {
	b.t.Helper()
	var got *packpb.Usage
	b.packs(func(table Packs) { got = table.Usage(file) })
	if want := (&packpb.Usage{Packs: packs, Data: packs * 2000, Stored: packs * 3000}); !proto.Equal(got, want) {
		b.t.Fatalf("file %d uses %v, want %v", file, got, want)
	}
}

func (b packBench) wantShards(server uint32, garbage int, want ...packpb.ShardName) {
	b.t.Helper()
	var got []packpb.ShardName
	b.packs(func(table Packs) { got = slices.Collect(table.On(server)) })
	if !slices.Equal(got, want) || b.garbageOf(server) != garbage {
		b.t.Fatalf("server %d has %v and %d chunks of garbage, want %v and %d", server, got, b.garbageOf(server), want, garbage)
	}
}

func TestReservedNumbersAreNeverReused(t *testing.T) {
	b := newPackBench(t)
	var got []uint64
	for _, id := range []uint64{0, 1, 0, 1} {
		got = append(got, must[uint64](t, b.bench, reservePack(id)))
	}
	b.apply(reservePack(2), ErrNotFound) // reserved, but never installed
	b.apply(releasePack(1, 1), nil)
	got = append(got, must[uint64](t, b.bench, reservePack(0)))
	b.apply(foundPacks(aPack(90, ChunkKey{b.file, 1}, 1028, 0, 1030)), nil)
	got = append(got, must[uint64](t, b.bench, reservePack(0)))
	if want := []uint64{2, 1, 3, 2, 4, 91}; !slices.Equal(got, want) {
		t.Errorf("reserved %v, want %v", got, want)
	}
}

func TestOnlyPacksReservedSinceTheLastRecoveryBecomeObsolete(t *testing.T) {
	b := newPackBench(t)
	want := func(id uint64, obsolete bool) {
		t.Helper()
		b.packs(func(table Packs) {
			if table.IsObsolete(id) != obsolete {
				t.Errorf("pack %d: obsolete is not %v", id, obsolete)
			}
		})
	}
	before := must[uint64](t, b.bench, reservePack(0))
	want(1, false) // installed
	want(before, true)
	want(before+1, false) // newer than the table
	b.apply(member("1", Level), nil)
	b.apply(&fsmpb.Recovered{Id: 1, Skip: 1 << 20}, nil)
	after := must[uint64](t, b.bench, reservePack(0))
	want(before, false) // a lost entry may have installed it
	want(after-1, false)
	want(after, true)
}

func TestInvalidPacksAreNotInstalled(t *testing.T) {
	b := newPackBench(t)
	neighbor, chunk := must[*fsmpb.Server](t, b.bench, &fsmpb.CreateServer{Host: "h3"}).Id, ChunkKey{b.file, 1}
	incomplete := aPack(2, chunk, 1028, 1029, 1030)
	incomplete.Shards = incomplete.Shards[:2]
	b.apply(packCommand(&packpb.Change{}), ErrInvalid)
	b.apply(installPack(nil), ErrInvalid)
	b.apply(installPack(incomplete), ErrInvalid)
	b.apply(installPack(aPack(0, chunk, 1028, 1029, 1030)), ErrInvalid)
	b.apply(installPack(aPack(1, chunk, 1028, 1029, 1030)), ErrExists)
	b.apply(installPack(aPack(2, ChunkKey{b.file, 2}, 1028, 1029, 1030)), ErrNotFound)
	b.apply(installPack(aPack(2, chunk, 1028, 1029, 2000)), ErrUnknownServer)
	b.apply(installPack(aPack(2, chunk, 1028, 1029, 1029)), ErrConflict)
	b.apply(installPack(aPack(2, chunk, 1028, 1029, neighbor)), ErrConflict)
	b.wantUsage(0, 1)
}

func TestAPackIsReleasedOnlyWithTheSurveyedMembers(t *testing.T) {
	b := newPackBench(t)
	change(t, b.bench, drop(b.file, 1, 1025))
	b.apply(releasePack(1, 1), nil)
	b.wantUsage(b.file, 1)
	o := change(t, b.bench, &fsmpb.FileChanges{File: b.file, Changes: []*fsmpb.Change{{Version: 2, Syncing: []uint32{1031}}}})
	b.apply(releasePack(1, o.Chunk.Version), nil)
	b.wantShards(1029, 0, packpb.ShardName{Pack: 1, Number: 1})
	o = change(t, b.bench, drop(b.file, o.Chunk.Version, 1031))
	for range 2 {
		b.apply(releasePack(1, o.Chunk.Version), nil)
		b.wantUsage(b.file, 0)
		b.wantShards(1029, 1)
	}
}

func TestMovingAShardMakesItsOldCopyGarbage(t *testing.T) {
	b := newPackBench(t)
	from, to := &packpb.Shard{Server: 1029}, &packpb.Shard{Server: 1031, Copy: 1}
	b.apply(moveShard(1, 1, from, to), ErrInvalid) // the copy is not reserved
	b.apply(reservePack(1), nil)
	b.apply(moveShard(2, 1, from, to), ErrNotFound)
	b.apply(moveShard(1, 3, from, to), ErrInvalid)
	b.apply(moveShard(1, 1, from, &packpb.Shard{Server: 1030, Copy: 1}), ErrConflict)
	b.apply(moveShard(1, 1, from, to), nil)
	b.apply(moveShard(1, 1, from, to), ErrConflict)
	b.wantShards(1028, 0, packpb.ShardName{Pack: 1})
	b.wantShards(1029, 1)
	b.wantShards(1031, 0, packpb.ShardName{Pack: 1, Number: 1, Copy: 1})
	b.wantUsage(0, 1)
	b.packs(func(table Packs) {
		for name, want := range map[packpb.ShardName]bool{{Pack: 1, Number: 1, Copy: 1}: true, {Pack: 1, Number: 1}: false, {Pack: 2}: true} {
			if table.Keeps(1031, ShardKey(name)) != want {
				t.Errorf("%+v is kept: %t", name, !want)
			}
		}
	})
}

func TestASweepSparesShardsThatWereReleasedMeanwhile(t *testing.T) {
	b := newPackBench(t)
	b.install(ChunkKey{b.file, 1})
	b.apply(releasePack(1, 1), nil)
	first := ShardKey(packpb.ShardName{Pack: 1})
	var removed Block
	removed.Set(first.Index)
	b.apply(releasePack(2, 1), nil)
	b.wantShards(1028, 2)
	b.apply(&fsmpb.Swept{Server: 1028, Blocks: []*fsmpb.SweptBlock{{File: first.File, Bits: removed.Bits[:]}}}, nil)
	b.wantShards(1028, 1)
}

func TestRemovingAFileDiscardsOnlyItsPacks(t *testing.T) {
	b := newPackBench(t)
	other := must[*File](t, b.bench, &fsmpb.CreateNode{Path: "/g", Size: 1 << 30}).ID
	must[*Granted](t, b.bench, &fsmpb.Grant{File: other, Holder: &fsmpb.Holder{Id: alice}})
	must[*Altered](t, b.bench, &fsmpb.Allocate{File: other, Epoch: 1, Client: alice, Chunks: []*fsmpb.NewChunk{{Servers: []uint32{1025, 1026, 1027}}}})
	for _, chunk := range []ChunkKey{{b.file, 0}, {b.file, 1}, {other, 0}} {
		b.install(chunk)
	}
	b.packs(func(table Packs) {
		if of := table.Of(ChunkKey{b.file, 0}); len(of) != 2 || of[0].Identity.Id != 1 || of[1].Identity.Id != 2 {
			t.Errorf("chunk 0 has %v, want packs 1 and 2", of)
		}
	})
	b.wantUsage(b.file, 3)
	b.wantUsage(0, 4)
	b.apply(&fsmpb.RemoveNode{Path: "/f", Epoch: 1}, nil)
	b.wantUsage(b.file, 0)
	b.wantUsage(other, 1)
	b.wantUsage(0, 1)
	b.wantShards(1028, 3, packpb.ShardName{Pack: 4})
}

func TestPacksSurviveASnapshotOfTheMachine(t *testing.T) {
	b := newPackBench(t)
	b.apply(reservePack(0), nil)
	b.apply(reservePack(1), nil)
	restored := packBench{newBench(t), t, b.file}
	b.copyTo(t, restored.bench)
	restored.wantUsage(b.file, 1)
	restored.wantShards(1030, 0, packpb.ShardName{Pack: 1, Number: 2})
	if id, next := must[uint64](t, restored.bench, reservePack(0)), must[uint64](t, restored.bench, reservePack(1)); id != 3 || next != 2 {
		t.Errorf("reserved pack %d and copy %d, want 3 and 2", id, next)
	}
}

// packedFile returns commands after which those of drawPack often succeed.
func packedFile() []any {
	return []any{
		&fsmpb.CreateServer{Host: "p1"}, &fsmpb.CreateServer{Host: "p2"}, &fsmpb.CreateServer{Host: "p3"}, &fsmpb.CreateServer{Host: "p4"},
		&fsmpb.CreateNode{Path: "/b", Size: 1 << 37},
		&fsmpb.Grant{File: firstNode, Holder: &fsmpb.Holder{Id: alice}},
		&fsmpb.Allocate{File: firstNode, Epoch: 1, Client: alice, Chunks: []*fsmpb.NewChunk{{Servers: []uint32{1025, 1026, 1027}}}},
		reservePack(0), installPack(aPack(1, ChunkKey{firstNode, 0}, 1025, 1026, 1027)), reservePack(1),
	}
}

func drawPack(t *rapid.T) any {
	id, server := rapid.Uint64Range(1, 3).Draw(t, "pack"), rapid.Uint32Range(firstServer, firstServer+4)
	p := aPack(id, ChunkKey{firstNode, rapid.Uint32Range(0, 1).Draw(t, "chunk")}, rapid.SliceOfNDistinct(server, 2, 3, rapid.ID[uint32]).Draw(t, "shards")...)
	switch rapid.IntRange(0, 4).Draw(t, "pack command") {
	case 0:
		return installPack(p)
	case 1:
		number := rapid.Uint32Range(0, 3).Draw(t, "shard")
		to := &packpb.Shard{Server: server.Draw(t, "to"), Copy: rapid.Uint32Range(1, 2).Draw(t, "copy")}
		return moveShard(id, number, &packpb.Shard{Server: firstServer + number}, to)
	case 2:
		return releasePack(id, rapid.Uint64Range(1, 2).Draw(t, "version"))
	case 3:
		return foundPacks(p)
	}
	return reservePack(id - 1)
}
