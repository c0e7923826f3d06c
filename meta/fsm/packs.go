package fsm

import (
	"bytes"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/chunks/topology"
	"pstorage/meta/packpb"
	"pstorage/meta/rules"
)

// # Packs
//
// The bucket "packs" has the packs that replicas may read from (docs/internals/packs.md):
//
//	'p', ID u64                       -> packpb.Pack
//	'c', file u64, index u32, ID u64  -> nothing: the packs of a chunk
//	'u', file u64                     -> packpb.Usage; file 0 has the sum
//
// Which replica uses which pack is only in the replica's record. "replicas" and "garbage" list
// shards under their names (packpb.ShardName), so they keep a server from being dropped, and are
// swept, like replicas. Server 0 has those of which no copy is known.

// PackLevel is the level from which volumes can have packs.
const PackLevel = numberedLevel

var (
	lastPackKey    = []byte("last-pack")
	skippedPackKey = []byte("skipped-pack") // the highest ID that lost metadata servers may have reserved
)

const (
	packPrefix      = 'p'
	chunkPackPrefix = 'c'
	packUsagePrefix = 'u'
)

func packKey(prefix byte, id uint64) []byte { return append([]byte{prefix}, nodeKey(id)...) }

func chunkPacksKey(k ChunkKey) []byte { return append([]byte{chunkPackPrefix}, k.bytes()...) }

// ChunkOfPack returns the chunk that a pack is a copy of.
func ChunkOfPack(p *packpb.Pack) ChunkKey {
	return ChunkKey{p.Identity.GetFile(), p.Identity.GetIndex()}
}

// ShardKey returns the key under which a server holds a shard.
func ShardKey(name packpb.ShardName) (k ChunkKey) {
	k.File, k.Index = name.Chunk()
	return k
}

// packTable is the bucket "packs" in a transaction.
type packTable struct{ tx *txn }

func (t packTable) apply(c *packpb.Change) (any, error) {
	keptFor := c.GetKeptFor()
	switch c := c.GetChange().(type) {
	case *packpb.Change_Reserve:
		return t.reserve(c.Reserve.Pack)
	case *packpb.Change_Install:
		return nil, t.install(c.Install)
	case *packpb.Change_Release:
		t.release(c.Release.Packs)
		return nil, nil
	case *packpb.Change_MoveShard:
		return nil, t.moveShard(c.MoveShard)
	case *packpb.Change_Found:
		return nil, t.found(c.Found.Packs)
	case *packpb.Change_Strand:
		t.suspend(t.get(c.Strand), packpb.Pack_STRANDED)
		return nil, nil
	case *packpb.Change_Doubt:
		t.suspend(t.get(c.Doubt), packpb.Pack_UNCERTAIN)
		return nil, nil
	case *packpb.Change_Keep:
		t.tx.put(t.tx.cluster, orphanKey(c.Keep), nodeKey(keptFor))
		LostWrites(t).addUnrecorded(keptFor)
		return nil, nil
	case *packpb.Change_Recover:
		return nil, t.startRecovery(c.Recover)
	}
	return nil, fmt.Errorf("empty change of a pack: %w", ErrInvalid)
}

func (t packTable) get(id uint64) *packpb.Pack {
	p := &packpb.Pack{}
	if !t.tx.getMessage(t.tx.packs, packKey(packPrefix, id), p) {
		return nil
	}
	return p
}

// reserve returns a number that was never returned before (PackCommit, ShardName).
func (t packTable) reserve(id uint64) (uint64, error) {
	if id == 0 {
		return t.tx.count(lastPackKey), nil
	}
	p := t.get(id)
	switch {
	case p == nil:
		return 0, fmt.Errorf("pack %d: %w", id, ErrNotFound)
	case t.tx.left.Has(rules.ShardName):
		return 0, nil
	case p.LastCopy == packpb.MaxCopy:
		return 0, fmt.Errorf("pack %d has had too many copies of its shards: %w", id, ErrInvalid)
	}
	p.LastCopy++
	t.tx.putMessage(t.tx.packs, packKey(packPrefix, id), p)
	return uint64(p.LastCopy), nil
}

func (t packTable) check(p *packpb.Pack) error {
	id, n := p.GetIdentity().GetId(), p.GetIdentity().Scheme().Shards()
	if id == 0 || n == 0 || n > MaxReplicas || len(p.Shards) != n {
		return fmt.Errorf("pack %d: %w", id, ErrInvalid)
	}
	if !t.tx.chunk(ChunkOfPack(p), new(Chunk)) {
		return fmt.Errorf("the chunk of pack %d: %w", id, ErrNotFound)
	}
	return nil
}

// checkPlace fails unless a shard is on a server of the cluster, in a failure domain of its own.
func (t packTable) checkPlace(p *packpb.Pack, number int, domain string) error {
	s, err := t.tx.liveServer(p.Shards[number].Server)
	if err != nil || t.tx.left.Has(rules.ShardDomain) {
		return err
	}
	own := topology.Place{Server: s.Id, Host: s.Host, Location: s.Location}
	for i, shard := range p.Shards {
		other, err := t.tx.liveServer(shard.Server)
		if i != number && err == nil && topology.Together(domain, own, topology.Place{Server: other.Id, Host: other.Host, Location: other.Location}) {
			return fmt.Errorf("pack %d: chunk servers %d and %d are in one %s: %w", p.Identity.Id, s.Id, other.Id, domain, ErrConflict)
		}
	}
	return nil
}

func (t packTable) install(c *packpb.Install) error {
	p := c.Pack
	if err := t.check(p); err != nil {
		return err
	}
	if t.get(p.Identity.Id) != nil {
		return fmt.Errorf("pack %d: %w", p.Identity.Id, ErrExists)
	}
	for number := range p.Shards {
		if err := t.checkPlace(p, number, c.Domain); err != nil {
			return err
		}
	}
	t.replace(nil, p)
	return nil
}

// release skips the packs of chunks whose members may have changed since the leader asked them.
func (t packTable) release(all []*packpb.Unused) {
	var c Chunk
	for _, unused := range all {
		p := t.get(unused.Id)
		if p == nil || p.State != unused.State || !t.tx.chunk(ChunkOfPack(p), &c) {
			continue
		}
		switch current := c.Version == unused.Version && len(c.Syncing) == 0; {
		case unused.Keep && current:
			t.setState(p, p.State, false)
		case !unused.Keep && (current || t.tx.left.Has(rules.PackRetire)):
			t.replace(p, nil)
			if p.State == packpb.Pack_RECOVERING {
				t.tx.raiseDataGeneration(p.Identity.File)
			}
		}
	}
}

func (t packTable) moveShard(c *packpb.MoveShard) error {
	old := t.get(c.Pack)
	switch {
	case old == nil:
		return fmt.Errorf("pack %d: %w", c.Pack, ErrNotFound)
	case int(c.Number) >= len(old.Shards) || c.To == nil || c.To.Copy > old.LastCopy:
		return fmt.Errorf("shard %d of pack %d: %w", c.Number, c.Pack, ErrInvalid)
	case !proto.Equal(old.Shards[c.Number], c.From):
		return fmt.Errorf("shard %d of pack %d has moved: %w", c.Number, c.Pack, ErrConflict)
	}
	p := proto.CloneOf(old)
	p.Shards[c.Number] = c.To
	if err := t.checkPlace(p, int(c.Number), c.Domain); err != nil {
		return err
	}
	t.replace(old, p)
	return nil
}

func (t packTable) found(all []*packpb.Pack) error {
	for _, p := range all {
		if err := t.check(p); err != nil {
			return err
		}
	}
	for _, p := range all {
		t.replace(t.get(p.Identity.Id), p)
		if p.Identity.Id > number(t.tx.cluster.Get(lastPackKey)) {
			t.tx.put(t.tx.cluster, lastPackKey, nodeKey(p.Identity.Id))
		}
	}
	return nil
}

// discard deletes the packs of a file.
func (t packTable) discard(file uint64) {
	for _, p := range t.listed(packKey(chunkPackPrefix, file)) {
		t.replace(p, nil)
	}
}

// listed returns the packs of the chunks with a prefix of their keys.
func (t packTable) listed(prefix []byte) (all []*packpb.Pack) {
	for _, key := range keysWith(t.tx.packs, prefix) {
		if p := t.get(number(key[len(key)-8:])); p != nil {
			all = append(all, p)
		}
	}
	return all
}

// replace stores a record in place of another. Either may be nil. Copies of shards that leave the
// record become garbage (ShardRelease).
func (t packTable) replace(old, p *packpb.Pack) {
	tx := t.tx
	if old != nil {
		tx.delete(tx.packs, packKey(packPrefix, old.Identity.Id))
		tx.delete(tx.packs, append(chunkPacksKey(ChunkOfPack(old)), nodeKey(old.Identity.Id)...))
		t.count(old, minus)
		for number, s := range old.Shards {
			tx.clearBit(tx.replicas, s.Server, ShardKey(old.Name(number)))
			if _, err := tx.liveServer(s.Server); err == nil {
				tx.setBit(tx.garbage, s.Server, ShardKey(old.Name(number)))
			}
		}
	}
	if p != nil {
		tx.putMessage(tx.packs, packKey(packPrefix, p.Identity.Id), p)
		tx.put(tx.packs, append(chunkPacksKey(ChunkOfPack(p)), nodeKey(p.Identity.Id)...), []byte{})
		t.count(p, plus)
		for number, s := range p.Shards {
			tx.setBit(tx.replicas, s.Server, ShardKey(p.Name(number)))
			tx.clearBit(tx.garbage, s.Server, ShardKey(p.Name(number)))
		}
	}
}

func (t packTable) usage(file uint64) *packpb.Usage {
	u := &packpb.Usage{}
	t.tx.getMessage(t.tx.packs, packKey(packUsagePrefix, file), u)
	return u
}

func addUsage(u *packpb.Usage, p *packpb.Pack, sign uint64) {
	u.Packs, u.Data, u.Stored = u.Packs+sign, u.Data+sign*p.DataSize, u.Stored+sign*p.Stored()
	if p.Stranded() {
		u.Stranded += sign
	}
	if p.StillRead {
		u.StillRead += sign
	}
	if p.State == packpb.Pack_RECOVERING {
		u.Recovering += sign
	}
	if p.State == packpb.Pack_UNCERTAIN {
		u.Uncertain += sign
	}
}

func (t packTable) count(p *packpb.Pack, sign uint64) {
	for _, file := range []uint64{0, p.Identity.File} {
		u := t.usage(file)
		if addUsage(u, p, sign); u.Packs == 0 {
			t.tx.delete(t.tx.packs, packKey(packUsagePrefix, file))
		} else {
			t.tx.putMessage(t.tx.packs, packKey(packUsagePrefix, file), u)
		}
	}
}

// Packs reads the table of packs.
type Packs struct{ table packTable }

// Packs returns the table of packs.
func (v *View) Packs() Packs { return Packs{packTable{v.txn}} }

// Get returns a pack, or nil.
func (t Packs) Get(id uint64) *packpb.Pack { return t.table.get(id) }

// Of returns the packs of a chunk, the oldest first.
func (t Packs) Of(k ChunkKey) []*packpb.Pack { return t.table.listed(chunkPacksKey(k)) }

// Files returns the files that have packs.
func (t Packs) Files() (files []uint64) {
	for _, key := range keysWith(t.table.tx.packs, []byte{packUsagePrefix}) {
		if file := number(key[1:]); file != 0 {
			files = append(files, file)
		}
	}
	return files
}

// Following returns the files with packs that are at or below a path, and inherit its encoding and
// compression.
func (t Packs) Following(path string) (files []uint64) {
	tx := t.table.tx
	top, _, err := tx.find(path)
	if err != nil {
		return nil
	}
	for _, file := range t.Files() {
		for id := tx.volumeOf(file); id != 0; {
			n := tx.node(id)
			if id == top {
				files = append(files, file)
			}
			if id == top || n.GetOwn().GetEncoding()+n.GetOwn().GetCompression() != "" {
				break
			}
			id = n.GetParent()
		}
	}
	return files
}

// Usage adds up the packs of a file, or of all files for 0.
func (t Packs) Usage(file uint64) *packpb.Usage { return t.table.usage(file) }

// From yields the packs from an ID on.
func (t Packs) From(id uint64) func(yield func(*packpb.Pack) bool) {
	return func(yield func(*packpb.Pack) bool) {
		c := t.table.tx.packs.Cursor()
		for key, _ := c.Seek(packKey(packPrefix, id)); bytes.HasPrefix(key, []byte{packPrefix}); key, _ = c.Next() {
			if p := t.Get(number(key[1:])); p == nil || !yield(p) {
				return
			}
		}
	}
}

// On yields the names of the shards on a server.
func (t Packs) On(server uint32) func(yield func(packpb.ShardName) bool) {
	return func(yield func(packpb.ShardName) bool) {
		tx := t.table.tx
		tx.eachBlock(tx.replicas, serverKey(server), fileKey(server, packpb.FirstShardFile), func(_ uint32, b *Block) bool {
			return b.Each(func(index uint32) bool { return yield(packpb.ShardIn(b.File, index)) })
		})
	}
}

// Holds reports whether a key is that of a shard which the table has on a server.
func (t Packs) Holds(server uint32, k ChunkKey) bool {
	return packpb.IsShard(k.File) && t.table.tx.block(t.table.tx.replicas, server, k).Has(k.Index)
}

// Keeps reports whether a key is that of a shard which must not be removed from a server. That
// includes the shards of packs that are newer than the table, which must be an old copy, and those
// of orphaned packs.
func (t Packs) Keeps(server uint32, k ChunkKey) bool {
	if !packpb.IsShard(k.File) {
		return false
	}
	id := packpb.ShardIn(k.File, k.Index).Pack
	return t.Holds(server, k) || id > number(t.table.tx.cluster.Get(lastPackKey)) || t.IsOrphaned(id)
}

// IsObsolete reports whether a pack was reserved and not installed, or has been released.
// Recovered metadata does not know that of the packs from before the recovery.
func (t Packs) IsObsolete(id uint64) bool {
	cluster := t.table.tx.cluster
	reservedHere := id > number(cluster.Get(skippedPackKey)) && id <= number(cluster.Get(lastPackKey))
	return reservedHere && t.Get(id) == nil && t.table.tx.err == nil
}

// checkPacks compares the keys that follow from the records of packs, and adds their shards to
// want.
func (v *View) checkPacks(want *derived) error {
	table, keys, usage := packTable{v.txn}, map[string][]byte{}, map[uint64]*packpb.Usage{}
	for p := range v.Packs().From(0) {
		if err := table.check(p); err != nil {
			return fmt.Errorf("%w: %v", ErrCorrupt, err)
		}
		key := packKey(packPrefix, p.Identity.Id)
		keys[string(key)], keys[string(slices.Concat(chunkPacksKey(ChunkOfPack(p)), key[1:]))] = v.packs.Get(key), nil
		for _, file := range []uint64{0, p.Identity.File} {
			if usage[file] == nil {
				usage[file] = &packpb.Usage{}
			}
			addUsage(usage[file], p, plus)
		}
		for number, s := range p.Shards {
			want.block(s.Server, ShardKey(p.Name(number))).Set(ShardKey(p.Name(number)).Index)
		}
	}
	for file, u := range usage {
		keys[string(packKey(packUsagePrefix, file))], _ = proto.MarshalOptions{Deterministic: true}.Marshal(u) // numbers cannot fail
	}
	return compareBucket("packs", v.packs, keys)
}
