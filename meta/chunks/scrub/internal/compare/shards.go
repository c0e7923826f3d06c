package compare

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

var errNoShard = errors.New("a missing shard is waiting to be rebuilt")

// verifyShards verifies all shards of the chunk's packs against their checksums. A comparison does
// not read parity. Servers report the corrupt shards, and package packing rebuilds them.
func (x *comparison) verifyShards(ctx context.Context) error {
	var shards []*comparison
	err := x.leader.View(func(v *fsm.View) error {
		for _, p := range v.Packs().Of(x.key) {
			for number, server := range p.Servers() {
				if x.options.SkipLost && x.awaitsRebuild(v, server, fsm.ShardKey(p.Name(number))) {
					continue
				}
				shards = append(shards, &comparison{Comparer: x.Comparer, key: fsm.ShardKey(p.Name(number)), options: x.options, file: x.file,
					chunk: fsm.Chunk{Version: packpb.ShardComplete, Insync: []uint32{server}}})
			}
		}
		return nil
	})
	errs := make([]error, len(shards))
	var work sync.WaitGroup
	for i, s := range shards {
		work.Go(func() { errs[i] = s.verifyShard(ctx) })
	}
	work.Wait()
	for _, s := range shards {
		x.findings.Corrupt += s.findings.Corrupt
	}
	if slices.Contains(errs, ErrCorrupt) {
		return ErrCorrupt
	}
	return cmp.Or(err, cmp.Or(errs...))
}

// awaitsRebuild reports whether a shard is known to be corrupt, or its server is not expected back.
// The status reports such a shard as missing.
func (x *comparison) awaitsRebuild(v *fsm.View, server uint32, shard fsm.ChunkKey) bool {
	known := v.Server(server)
	return known == nil || known.Dropped || x.sessions.KnownBad(server, shard) ||
		x.sessions.Get(server) == nil && x.sessions.StateOf(server, config.Parse(v.Config()).OfflineAfter) == metapb.Server_OFFLINE
}

// verifyShard verifies a shard, which is stored as the only replica of a chunk.
func (x *comparison) verifyShard(ctx context.Context) error {
	if x.chunk.Insync[0] == 0 {
		return errNoShard
	}
	release, err := x.options.Servers.Take(ctx, x.chunk.Insync...)
	if err != nil {
		return err
	}
	defer release()
	return x.verify(ctx)
}
