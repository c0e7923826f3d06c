package packing

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"

	"pstorage/internal/english"
	"pstorage/meta/chunks/balance"
	"pstorage/meta/chunks/placement"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/chunks/topology"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
	"pstorage/meta/rules"
)

// shardBlocks returns the size of a chunk that can hold any shard of so much data, with its index.
func shardBlocks(data uint64, s packpb.Scheme) uint32 {
	const blockSize, indexAndRounding = 4096, 2 << 20
	size := (data+data/512)/uint64(s.Data) + indexAndRounding
	return uint32(min(1<<bits.Len64(size-1), fsm.MaxChunkSize) / blockSize)
}

// wantOf returns where shards belong. Copies are placed like replicas, but erasure-coded shards
// never share a failure domain, since the volume would survive less than its scheme promises.
func wantOf(p fsm.Policy, s packpb.Scheme, set config.Settings) placement.Want {
	want := placement.WantOf(p, true)
	if s.Data == 1 && !set.StrictFailureDomain {
		want.Strict = false
	}
	return want
}

// leastDomain returns the kind of failure domain that two shards must not share.
func leastDomain(want placement.Want) string {
	if want.Strict {
		return want.Domain
	}
	return topology.Disk
}

func shortage(s packpb.Scheme, domain string, have int, state string) string {
	what := "encoding " + s.String()
	if s.Data == 1 {
		what = "compression"
	}
	return fmt.Sprintf("%s needs %s with chunk servers, but the cluster has %d %s", what, english.Count(s.Shards(), domain), have, state)
}

// candidates returns the servers that can take shards.
func (c *cluster) candidates(fleet balance.Fleet) []placement.Candidate {
	return slices.DeleteFunc(fleet.Candidates(), func(n placement.Candidate) bool {
		_, err := c.session(n.Server)
		return err != nil || c.sessions.CutOff(n.Server)
	})
}

// placed is the result of pick.
type placed struct {
	servers    []uint32
	domain     string
	useReserve bool // some of them are full
}

// demand is the space that each new shard takes.
type demand struct {
	rank balance.Rank
	work balance.Work
	size uint64
}

// pick chooses at most n servers for shards, in random order so that all get data shards. If the
// work frees space, full servers take those that fit nowhere else. That lets a full cluster pack
// chunks.
func (c *cluster) pick(fleet balance.Fleet, candidates []placement.Candidate, n int, want placement.Want, taken []topology.Place, d demand) placed {
	random := rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	out := placed{domain: leastDomain(want)}
	var roomy, full []placement.Candidate
	var crowded []uint32
	for _, s := range candidates {
		switch verdict := fleet.Admit(s.Server, max(d.rank, balance.Urgent), d.size+1); {
		case verdict == balance.Fits, verdict == balance.Busy && d.rank != balance.Background:
			roomy = append(roomy, s)
		case d.rank == balance.Reclaim:
			s.Free = 1
			full = append(full, s)
		case verdict == balance.NoSpace && s.Free > d.size && placement.Fits(s.Place, out.domain, taken):
			crowded = append(crowded, s.Server)
		}
	}
	out.servers = placement.Pick(roomy, n, want, taken, random)
	for _, c := range roomy {
		if slices.Contains(out.servers, c.Server) {
			taken = append(slices.Clip(taken), c.Place)
		}
	}
	borrowing := placement.Pick(full, n-len(out.servers), want, taken, random)
	out.servers, out.useReserve = append(out.servers, borrowing...), len(borrowing) > 0
	if len(out.servers) < n && len(crowded) > 0 {
		c.sessions.Claims.Pause(d.work, crowded...)
	}
	random.Shuffle(len(out.servers), func(a, b int) { out.servers[a], out.servers[b] = out.servers[b], out.servers[a] })
	return out
}

// claim counts bytes as being written to each of some servers, until done is called.
func (c *cluster) claim(servers []uint32, bytes uint64) (done func()) {
	var claims []func(uint64)
	for _, server := range servers {
		claims = append(claims, c.sessions.Claims.Take(server, bytes))
	}
	return func() {
		for _, done := range claims {
			done(bytes)
		}
	}
}

func allShards(p *packpb.Pack) (numbers []int) {
	for number := range p.Shards {
		numbers = append(numbers, number)
	}
	return numbers
}

// newShard is a copy of a shard that is not in the table yet.
type newShard struct {
	session     *sessions.Session
	preparation *sessions.Preparation
	key         fsm.ChunkKey
}

// create has servers prepare some shards of a pack, calls fill, and commits the change that it
// returns. Until the outcome is known, the shards are not swept (ShardSweep), and their servers
// cannot attach again, so that the next inventory is compared with the right table.
func (c *cluster) create(ctx context.Context, p *packpb.Pack, numbers []int, useReserve bool,
	fill func(context.Context, *packpb.Located) (*packpb.Change, error)) error {
	var all []newShard
	defer func() { c.releaseShards(ctx, all) }()
	work, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	for _, number := range numbers {
		s, err := c.session(p.Shards[number].Server)
		if err != nil {
			return err
		}
		k := fsm.ShardKey(p.Name(number))
		all = append(all, newShard{s, s.Prepare([]*metapb.PrepareChunk{{File: k.File, Index: k.Index, Blocks: p.ShardBlocks,
			Layers: []uint32{packpb.ShardLayer}, Epoch: packpb.ShardEpoch, Version: packpb.ShardWriting, ForWrite: true, ForDiscard: useReserve}}, false), k})
		if c.leader.LeftOut().Has(rules.ShardSweep) {
			all[len(all)-1].preparation.Release()
			continue
		}
		go func() {
			select {
			case <-s.Done():
				cancel(fmt.Errorf("chunk server %d: %w", s.ID, sessions.ErrGone))
			case <-work.Done():
			}
		}()
	}
	for _, s := range all {
		if err := errors.Join(s.preparation.Wait(work)...); err != nil {
			return err
		}
	}
	var at *packpb.Located
	if err := c.leader.View(func(v *fsm.View) error { at = locate(v, p); return nil }); err != nil {
		return err
	}
	change, err := fill(work, at)
	if cause := context.Cause(work); cause != nil {
		return cause
	}
	if err == nil {
		_, err = c.commit(ctx, change)
	}
	return err
}

// releaseShards has those new shards removed that are not in the table. If that is not known, the
// next leader finds out.
func (c *cluster) releaseShards(ctx context.Context, all []newShard) {
	decided := c.leader.Barrier(ctx) == nil
	for _, s := range all {
		s.preparation.Release()
		if decided {
			s.session.Remove([]fsm.ChunkKey{s.key}) // which spares those in the table
		}
		if decided && c.sessions.Attached(s.session.ID) != s.session {
			c.sessions.Forgotten(s.session.ID, []fsm.ChunkKey{s.key})
		}
	}
}
