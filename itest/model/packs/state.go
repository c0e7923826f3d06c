// Package packs models one block of a chunk that is packed, repacked and unpacked while it is in
// use (docs/internals/packs.md). The chunk has two layers and two replicas. A pack is a single
// object here, and package shards models its parts.
//
// The rules of replication are assumed, as package replication checks them. So fencing, the choice
// of a source after a power cut, and the start of a rebuild are one step each.
package packs

import "pstorage/itest/model/search"

const (
	servers   = 2
	maxWrites = 2
	maxSeals  = 2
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
func (l layers) view(layer uint8) uint8 {
	if l[layer] == absent {
		return l[0]
	}
	return l[layer]
}

// merged returns the layers after the lower one was merged into the upper one.
func (l layers) merged() layers { return layers{absent, l.view(1)} }

// The roles of a server in a chunk's map.
const (
	outside uint8 = iota
	inSync
	syncing
)

// chunkMap is the chunk's record in the metadata, or a copy of it.
type chunkMap struct {
	version uint8
	base    uint8 // the pack below the replicas; 0: none
	seal    uint8 // the pack that may be installed at this version; 0: not sealed
	roles   [servers]uint8
}

// advance begins a new version, which ends the seal.
func (c *chunkMap) advance() { c.version, c.seal = c.version+1, 0 }

type replica struct {
	version, base uint8 // durable
	cache, disk   layers
	open          bool // in the activity log
	gone          bool // it knows that the lower layer is a part of the upper one

	fill   uint8  // the next step of unpacking
	source layers // what unpacking has read from the pack

	incomplete bool    // prepared for a rebuild, and not complete since
	pull       uint8   // the next step of the rebuild
	pulled     uint8   // the value that is on its way from the source
	written    [2]bool // by the holder since the rebuild began
}

// The stages of a pack.
const (
	unused uint8 = iota
	ordered
	encoded
	verified
	installed
	removed
)

type pack struct {
	stage   uint8
	version uint8 // the sealed one
	top     uint8 // the top layer then
	content layers
	merged  bool // it has no lower layer
	durable bool
	doomed  bool // an order to remove it is on its way
}

func (k *pack) exists() bool { return k.stage >= encoded && k.stage != removed }

// holder is the client that has the lease.
type holder struct {
	known       chunkMap
	writing     uint8 // the value in flight
	applied     [servers]bool
	knowsAbsent bool // it reads the block from the pack without asking a replica

	copying bool  // reconciliation has read its source
	from    uint8 // that source
	copied  uint8 // and its value
}

// state is the whole state.
type state struct {
	record   chunkMap
	backup   chunkMap // version 0: none yet
	replicas [servers]replica
	packs    [maxSeals + 2]pack // by number; the first is unused, and the second may be there at the start
	holder   holder

	top          uint8 // the layer that takes writes
	deleted      bool  // the snapshot was deleted
	unreconciled bool

	current values // what a read may return
	durable values // what a power cut may leave
	frozen  values // what a read of the snapshot may return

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
	s := state{record: chunkMap{version: 1, roles: [servers]uint8{inSync, inSync}}, left: m.Bounds}
	s.left.Start, s.left.OldClient = 0, false
	content := layers{oldest}
	if m.Bounds.Start == Layered {
		content[1], s.top, s.frozen = older, 1, only(oldest)
	}
	s.current = only(content.view(s.top))
	s.durable = s.current
	if m.Bounds.Start != Replicated {
		s.packs[1], s.record.base = pack{stage: installed, top: s.top, content: content, durable: true}, 1
		content = layers{}
	}
	for i := range s.replicas {
		s.replicas[i] = replica{version: 1, base: s.record.base, cache: content, disk: content}
	}
	return s
}

// Prune leaves a state as it is.
func (m *Model) Prune(*state) {}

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
	for _, c := range []*chunkMap{&s.record, &s.backup, &h.known} {
		numbers(p, 4, &c.version)
		numbers(p, 2, &c.base, &c.seal, &c.roles[0], &c.roles[1])
	}
	for i := range s.replicas {
		r := &s.replicas[i]
		numbers(p, 4, &r.version)
		numbers(p, 3, &r.base, &r.cache[0], &r.cache[1], &r.disk[0], &r.disk[1], &r.fill, &r.source[0], &r.source[1], &r.pull, &r.pulled)
		flags(p, &r.gone, &r.open, &r.incomplete, &r.written[0], &r.written[1], &h.applied[i])
	}
	for i := range s.packs {
		k := &s.packs[i]
		numbers(p, 4, &k.version)
		numbers(p, 3, &k.stage, &k.top, &k.content[0], &k.content[1])
		flags(p, &k.merged, &k.durable, &k.doomed)
	}
	numbers(p, 3, &h.writing, &h.from, &h.copied, &s.top)
	flags(p, &h.knowsAbsent, &h.copying, &s.deleted, &s.unreconciled)
	numbers(p, 7, &s.current, &s.durable, &s.frozen)
	numbers(p, 2, &b.Writes, &b.Seals, &b.Unpacks, &b.Snapshots, &b.Deletions, &b.Crashes, &b.PowerCuts, &b.Drops, &b.Rebuilds,
		&b.Recreates, &b.Restores, &b.Miscodes)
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
