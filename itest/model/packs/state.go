// Package packs models one block of a chunk that is packed, repacked and unpacked while it is in
// use (docs/internals/packs.md). The chunk has two layers and two replicas, each of which names its
// own pack. A pack is a single object here, and package shards models its parts.
//
// Each order of the leader can be delayed for any time, even beyond the end of its job. That covers
// changes of the leader, because a job that ends merely takes no further step.
//
// The rules of replication are assumed, as package replication checks them. So a new version,
// fencing, reconciliation and the choice of a source after a power cut are one step each.
package packs

import (
	"cmp"

	"pstorage/itest/model/search"
)

const (
	servers   = 2
	maxWrites = 2
	maxPacks  = 2

	maxComparisons = 2
)

// The values of the block.
const (
	absent uint8 = iota // in a read: zeros, or the data of a clone's parent
	lost
	garbage
	oldest
	older
	firstWrite
)

// values is a set of values.
type values = uint8

func only(value uint8) values { return 1 << value }

// layers has the block's value in each layer.
type layers [2]uint8

// view returns the value that a read at a layer finds.
func (l layers) view(layer uint8) uint8 { return cmp.Or(l[layer], l[0]) }

// merged returns the layers after the lower one was merged into the upper one.
func (l layers) merged() layers { return layers{absent, l.view(1)} }

// over fills each absent layer from the same layer of a pack.
func (l layers) over(pack layers) layers {
	return layers{cmp.Or(l[0], pack[0]), cmp.Or(l[1], pack[1])}
}

// The roles of a server in the chunk's record.
const (
	outside uint8 = iota
	inSync
	syncing
)

type replica struct {
	role        uint8
	version     uint8
	pack        uint8 // durable; 0: none
	cache, disk layers
	open        bool  // in the activity log
	seal        uint8 // the pack that it may adopt; only in memory

	ordered unpacking // on its way
	filling unpacking // in progress
	fill    uint8     // the next step of that

	pull    uint8   // the next step of its rebuild
	written [2]bool // by the holder since the rebuild began
}

// unpacking is an order to unpack. The zero value is none.
type unpacking struct {
	version uint8
	top     uint8 // the highest of its layers
	salvage bool
	pack    uint8 // that the replica had when it began
}

// The stages of a pack.
const (
	unused uint8 = iota
	reserved
	written
	installed
	removed
)

type pack struct {
	stage     uint8
	version   uint8 // of the chunk, when its job began
	top       uint8 // the top layer then
	sealed    [servers]bool
	content   layers
	destroyed bool // it has lost all shards, and so its index
}

// survey is the leader's search for the users of a pack.
type survey struct {
	pack    uint8 // 0: none is in progress
	version uint8
	unused  [servers]bool // the answers so far
}

// holder is the client that has the lease.
type holder struct {
	writing uint8 // the value in flight
	partial bool  // that write covers a part of the block
	applied [servers]bool

	noting bool  // it notes its writes for a view
	view   uint8 // the pack whose shards it reads directly; 0: none
	own    bool  // the view has the block in the replicas
}

// state is the whole state.
type state struct {
	version  uint8
	replicas [servers]replica
	packs    [maxPacks + 2]pack // by number; the first is unused, and the second may be there at the start
	survey   survey
	holder   holder

	comparisons [maxComparisons]comparison

	top          uint8 // the layer that takes writes
	deleted      bool  // the snapshot was deleted
	unreconciled bool

	current values // what a read may return
	durable values // what a power cut may leave
	frozen  values // what a read of the snapshot may return
	spared  bool   // a member did not need the pack that was destroyed, and has not failed since

	left Bounds // how often each event may still happen
}

// Model is one search.
type Model struct {
	Bounds
	Without Rule
}

func (m *Model) keeps(rule Rule) bool { return m.Without != rule }

// Start returns the first state.
func (m *Model) Start() state {
	s := state{version: 1, left: m.Bounds}
	s.left.Start, s.left.Partial, s.left.Direct = 0, false, false
	r := replica{role: inSync, version: 1, cache: layers{oldest}}
	if m.Bounds.Start == Layered {
		r.cache[1], s.top, s.frozen = older, 1, only(oldest)
	}
	s.current = only(r.cache.view(s.top))
	s.durable = s.current
	if m.Bounds.Start == Packed || m.Bounds.Start == Layered {
		s.packs[1] = pack{stage: installed, top: s.top, content: r.cache}
		r.pack, r.cache = 1, layers{}
	}
	r.disk = r.cache
	s.replicas = [servers]replica{r, r}
	if m.Bounds.Start == Damaged {
		s.replicas[0].cache, s.replicas[0].disk = layers{garbage}, layers{garbage}
	}
	return s
}

// Prune forgets what is on the disks once the power can no longer fail.
func (m *Model) Prune(s *state) {
	if s.left.PowerCuts == 0 {
		s.durable, s.replicas[0].disk, s.replicas[1].disk = 0, layers{}, layers{}
	}
}

// Canonical leaves a state as it is.
func (m *Model) Canonical(*state) {}

// Encode packs a state.
func (m *Model) Encode(s *state) search.Key {
	var p search.Packer
	s.code(&p)
	return p.Key()
}

// Decode unpacks a state.
func (m *Model) Decode(k search.Key) (s state) {
	s.code(search.Unpack(k))
	return s
}

func (s *state) code(p *search.Packer) {
	h, b := &s.holder, &s.left
	for i := range s.replicas {
		r := &s.replicas[i]
		numbers(p, 3, &r.version, &r.cache[0], &r.cache[1], &r.disk[0], &r.disk[1], &r.fill, &r.pull, &r.ordered.version, &r.filling.version)
		numbers(p, 2, &r.role, &r.pack, &r.seal, &r.ordered.top, &r.filling.top, &r.filling.pack)
		flags(p, &r.open, &r.ordered.salvage, &r.filling.salvage, &r.written[0], &r.written[1], &h.applied[i], &s.survey.unused[i])
	}
	for i := 1; i < len(s.packs); i++ {
		k := &s.packs[i]
		numbers(p, 3, &k.stage, &k.version, &k.top, &k.content[0], &k.content[1])
		flags(p, &k.sealed[0], &k.sealed[1], &k.destroyed)
	}
	for i := range s.comparisons {
		c := &s.comparisons[i]
		numbers(p, 3, &c.version, &c.top, &c.members[0], &c.members[1], &c.digest[0], &c.digest[1])
		flags(p, &c.digested[0], &c.digested[1], &c.answered)
	}
	numbers(p, 2, &b.Comparisons)
	numbers(p, 3, &s.version, &s.survey.pack, &s.survey.version, &h.writing, &h.view, &s.top)
	flags(p, &h.partial, &h.noting, &h.own, &s.deleted, &s.unreconciled, &s.spared)
	numbers(p, 7, &s.current, &s.durable, &s.frozen)
	numbers(p, 2, &b.Writes, &b.Packs, &b.Unpacks, &b.Snapshots, &b.Deletions, &b.Crashes, &b.PowerCuts, &b.Drops, &b.Rebuilds, &b.Losses, &b.Restores)
}

func numbers(p *search.Packer, width uint, list ...*uint8) {
	for _, n := range list {
		p.Num(n, width)
	}
}

func flags(p *search.Packer, list ...*bool) {
	for _, f := range list {
		p.Flag(f)
	}
}
