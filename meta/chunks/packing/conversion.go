package packing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"pstorage/internal/fanout"
	"pstorage/meta/chunks/balance"
	"pstorage/meta/chunks/placement"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	lostblocks "pstorage/meta/internal/loss"
	"pstorage/meta/packpb"
	"pstorage/meta/rules"
)

// conversion is the job that packs or unpacks one chunk.
type conversion struct {
	*converter
	key fsm.ChunkKey

	sv        *survey
	chunk     *subject
	did       action
	wasPacked bool
	shelved   bool // another attempt would fail in the same way
}

// run decides again, because the walk may be long ago. Afterward it releases what is unused.
func (j *conversion) run(ctx context.Context) (err error) {
	if err := j.inspect(ctx); err != nil || j.chunk == nil {
		return err
	}
	if j.leader.LeftOut().Has(rules.PackAlone) {
		j.finish(j, nil) // the next walk starts another job
	}
	j.sv.measure(ctx)
	switch j.did, j.wasPacked = j.decide(j.chunk), len(j.chunk.packs) > 0; j.did {
	case pack:
		err = j.pack(ctx)
	case unpack:
		err = j.unpack(ctx)
	case restore:
		err = j.restore(ctx)
	case compare:
		err = j.compare(ctx)
	default:
		return nil
	}
	return errors.Join(err, j.inspect(ctx))
}

// inspect surveys the chunk, and releases its unused packs. It leaves chunk nil if that is gone.
func (j *conversion) inspect(ctx context.Context) error {
	j.sv, j.chunk = &survey{cluster: j.cluster}, nil
	err := j.leader.View(func(v *fsm.View) error {
		j.sv.read(v, j.key.File, j.key.Index, func(fsm.ChunkKey) bool { return false }, func(index uint32) bool { return index == j.key.Index })
		return nil
	})
	if err != nil || len(j.sv.subjects) == 0 {
		return err
	}
	j.chunk = j.sv.subjects[0]
	j.sv.ask(ctx)
	return j.sv.release(ctx)
}

// orderAll gives several servers an order at once, and waits for all of them.
func (j *conversion) orderAll(ctx context.Context, servers []uint32, order func() *packpb.Order) error {
	errs := make([]error, len(servers))
	_ = fanout.Run(len(servers), len(servers), func(i int) error {
		_, errs[i] = j.order(ctx, servers[i], order())
		return nil
	})
	return errors.Join(errs...)
}

func (j *conversion) pack(ctx context.Context) error {
	s := j.chunk
	if s.guarded {
		return errors.New("the upgrade of the cluster is not complete")
	}
	p := &packpb.Pack{Compressed: s.compress, ShardBlocks: shardBlocks(s.live, s.scheme), Identity: &packpb.Identity{File: j.key.File,
		Index: j.key.Index, Version: s.version, Data: uint32(s.scheme.Data), Parity: uint32(s.scheme.Parity)}}
	where, err := j.place(p)
	if err != nil {
		return err
	}
	defer j.claim(where.servers, s.shardDemand().size)()
	if p.Identity.Id, err = j.reserve(ctx, 0); err != nil {
		return err
	}
	var layers []uint32
	seal := func() *packpb.Order {
		return &packpb.Order{Order: &packpb.Order_Seal{Seal: &packpb.Seal{Replica: s.replica(), Pack: p.Identity.Id, Layers: j.sv.layers}}}
	}
	adopt := func() *packpb.Order {
		return &packpb.Order{Order: &packpb.Order_Adopt{Adopt: &packpb.Adopt{Pack: p.Identity, Layers: layers}}}
	}
	if err := j.orderAll(ctx, s.members, seal); err != nil {
		return err
	}
	err = j.create(ctx, p, allShards(p), where.useReserve, func(ctx context.Context, at *packpb.Located) (*packpb.Change, error) {
		layers, err = j.write(ctx, at, where.useReserve)
		if err == nil && !j.leader.LeftOut().Has(rules.PackSame) {
			err = j.checkSame(ctx)
		}
		if err == nil && j.leader.LeftOut().Has(rules.PackMembers) {
			err = j.orderAll(ctx, s.members, seal)
		}
		if err == nil && j.leader.LeftOut().Has(rules.PackCommit) {
			err = j.orderAll(ctx, s.members, adopt)
		}
		return &packpb.Change{Change: &packpb.Change_Install{Install: &packpb.Install{Pack: p, Domain: where.domain}}}, err
	})
	if err != nil {
		return err
	}
	return j.orderAll(ctx, s.members, adopt)
}

// shardDemand returns what each shard of a new pack takes.
func (s *subject) shardDemand() demand {
	d := demand{balance.Background, balance.Converting, s.fresh() / uint64(s.scheme.Shards())}
	if s.gain(pack) > 0 {
		d.rank = balance.Reclaim
	}
	return d
}

// place chooses the servers of a new pack's shards.
func (j *conversion) place(p *packpb.Pack) (where placed, err error) {
	s, set := j.chunk, j.leader.Settings()
	fleet, err := j.fleet()
	if err != nil {
		return where, err
	}
	want := wantOf(j.sv.policy, s.scheme, set)
	where = j.pick(fleet, j.candidates(fleet), s.scheme.Shards(), want, nil, s.shardDemand())
	if len(where.servers) < s.scheme.Shards() {
		return where, fmt.Errorf("only %d of %d shards can be placed, one per %s", len(where.servers), s.scheme.Shards(), where.domain)
	}
	for _, server := range where.servers {
		p.Shards = append(p.Shards, &packpb.Shard{Server: server})
	}
	return where, nil
}

// write has one of the members write the shards, and completes the pack's record.
func (j *conversion) write(ctx context.Context, at *packpb.Located, useReserve bool) (layers []uint32, err error) {
	source := j.chunk.members[rand.IntN(len(j.chunk.members))]
	out, err := j.order(ctx, source, &packpb.Order{Order: &packpb.Order_Write{Write: &packpb.Write{Pack: at, Layers: j.sv.layers, UseReserve: useReserve}}})
	if j.shelved = out.GetTooLarge(); out.GetCorrupt() {
		j.leader.VerifyReplica(source, j.key)
	}
	if err == nil && len(out.GetLayers()) == 0 {
		err = fmt.Errorf("chunk server %d reports no layers", source)
	}
	if err != nil {
		return nil, err
	}
	p := at.Pack
	p.DataSize, p.ShardSize, p.TopLayer, p.Layers = out.DataSize, out.ShardSize, slices.Max(out.Layers), uint32(len(out.Layers))
	if j.shelved = j.chunk.wastes(p); j.shelved {
		return nil, errors.New("it compresses less than estimated, so the pack would save no space")
	}
	return out.Layers, nil
}

// unpack fills one replica after the other, so that only one at a time is slowed down.
func (j *conversion) unpack(ctx context.Context) error {
	s, lost := j.chunk, uint64(0)
	if j.replaceUsersOfLostPacks() {
		return errors.New("replicas with a lost pack are being rebuilt from another")
	}
	fleet, err := j.fleet()
	if err := cmp.Or(err, j.checkUnpack(s, fleet)); err != nil {
		return err
	}
	defer j.claim(s.members, s.unpackedGrowth())()
	for _, p := range s.packs {
		salvage := j.isLost(p.Identity.Id)
		if salvage { // the count below is not committed if the leader or the chunk changes
			if err := lostblocks.Suspect(ctx, j.leader, j.key); err != nil {
				return err
			}
		}
		for _, server := range s.users(p) {
			o := &packpb.Unpack{Replica: s.replica(), Layers: j.sv.layers, Pack: p.Identity.Id, Salvage: salvage}
			out, err := j.order(ctx, server, &packpb.Order{Order: &packpb.Order_Unpack{Unpack: o}})
			if err == nil {
				err = j.strandIfUnreadable(ctx, p, out)
			}
			if err != nil {
				return err
			}
			lost = max(lost, out.GetLostBlocks())
		}
	}
	if lost == 0 {
		return nil
	}
	_, err = j.leader.Alter(ctx, []*fsmpb.FileChanges{{File: j.key.File, Changes: []*fsmpb.Change{{Index: j.key.Index, Version: s.version, LostBlocks: lost}}}})
	return err
}

// replaceUsersOfLostPacks has the members that use a lost pack rebuilt, if another member does not
// use one. Salvage would give up blocks which that member has (FillSalvage).
func (j *conversion) replaceUsersOfLostPacks() bool {
	var users []uint32
	for _, p := range j.chunk.packs {
		if j.isLost(p.Identity.Id) {
			users = append(users, j.chunk.users(p)...)
		}
	}
	if len(users) == 0 || len(users) == len(j.chunk.members) || j.leader.LeftOut().Has(rules.FillSalvage) {
		return false
	}
	for _, server := range users {
		if s := j.sessions.Get(server); s != nil {
			s.SetHealth(j.key, max(sessions.Unreadable, s.Health(j.key)))
		}
	}
	j.recovery.Kick()
	return true
}

// checkUnpack fails if unpacking has to wait.
func (c *converter) checkUnpack(s *subject, fleet balance.Fleet) error {
	rank := balance.Background
	if c.salvages(s) || s.gain(unpack) > 0 {
		rank = balance.Urgent
	}
	size := s.unpackedGrowth()
	for _, server := range s.members {
		if size == 0 || fleet[server] == nil || s.states[server].GetPack() == 0 {
			continue
		}
		switch fleet.Admit(server, rank, size) {
		case balance.NoSpace:
			c.sessions.Claims.Pause(balance.Converting, server)
			return fmt.Errorf("chunk server %d has too little free space for unpacking", server)
		case balance.Busy:
			return errBusy
		}
	}
	return nil
}

var errBusy = errors.New("other work is about to take the free space")

// unpackedGrowth returns the bytes that unpacking adds to each replica.
func (s *subject) unpackedGrowth() uint64 { return s.live - min(s.own, s.live) }

// fleet returns the chunk servers as they are now.
func (c *cluster) fleet() (fleet balance.Fleet, err error) {
	set := c.leader.Settings()
	err = c.leader.View(func(v *fsm.View) error { fleet = c.sessions.Fleet(v, set); return nil })
	return fleet, err
}

// obstacle says why the chunks of a volume cannot be packed now; empty if they can.
func (c *cluster) obstacle(v *fsm.View, p fsm.Policy) string {
	scheme, set := p.Scheme(), c.leader.Settings()
	domain := leastDomain(wantOf(p, scheme, set))
	if have := placement.Places(c.candidates(c.sessions.Fleet(v, set)), domain); have < scheme.Shards() {
		return shortage(scheme, domain, have, "available")
	}
	return ""
}
