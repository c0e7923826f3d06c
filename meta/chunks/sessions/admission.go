package sessions

import (
	"slices"

	"pstorage/meta/chunks/chunkset"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

// The state of a replica in a chunk server's inventory, and the reason why it is unverified, as
// package cs/store numbers them. Part of the protocol.
const (
	StateInSync  = 1
	StateSyncing = 2
	StateStale   = 3

	CauseNone        = 0
	CauseProcessDied = 1
	CauseMachineDied = 2
	CauseOutdated    = 3

	// CauseTornJournal is a flag beside the cause. A leader before 0.5 reads CauseMachineDied.
	CauseTornJournal = 1 << 8
)

// admission is the leader's decision on each replica of a server that attaches (R6).
type admission struct {
	server    uint32
	verifying bool // the chunk table was recovered, and may miss changes
	bump      []*metapb.ChunkAt
	stale     []*metapb.ChunkAt
	unknown   []*metapb.ChunkAt

	unsound    [levels][]fsm.ChunkKey
	leftover   []fsm.ChunkKey
	spared     []fsm.ChunkKey
	ahead      []held // newer than the table says: members', and, while it is being verified, others'
	unrecorded Unrecorded
	reported   map[uint64]Heard
	records    []*metapb.FileRecord
	seen       chunkset.Set
}

// judge compares a part of the inventory with the chunk table.
func (a *admission) judge(v *fsm.View, some []held) {
	var c fsm.Chunk
	chunks := fsm.NewChunkFinder(v)
	for _, h := range some {
		a.seen.Add(h.key)
		if packpb.IsShard(h.key.File) {
			a.shard(v, h)
			continue
		}
		if a.lacksPack(v, h) && h.state == StateInSync {
			h.state = StateStale // a member in that state counts as missing
		}
		known := chunks.Find(h.key, &c)
		if a.verifying {
			a.reported[h.key.File] = a.reported[h.key.File].Max(h.reported)
		}
		if a.verifying && !(known && (c.Member(a.server) || c.Version >= h.version)) && h.inUse(v, a.server) {
			a.ahead = append(a.ahead, h)
			a.health(h)
			continue
		}
		if !known {
			if a.spares(v, h) {
				a.spared = append(a.spared, h.key)
			} else {
				a.unknown = append(a.unknown, at(h.key, h.version))
			}
			if !v.IsGarbage(a.server, h.key) {
				a.leftover = append(a.leftover, h.key)
			}
			continue
		}
		if c.Member(a.server) {
			a.member(h, &c)
			continue
		}
		a.stale = append(a.stale, at(h.key, c.Version))
		if !slices.ContainsFunc(c.Former, func(f fsm.FormerMember) bool { return f.Server == a.server }) {
			a.leftover = append(a.leftover, h.key)
		}
	}
}

// findMissing finds the members that the whole inventory has not listed.
func (a *admission) findMissing(v *fsm.View) {
	v.Replicas(a.server, func(b *fsm.Block) bool {
		return b.Each(func(index uint32) bool {
			if k := keyOf(b.File, index); !a.seen.Has(k) {
				a.unsound[Missing] = append(a.unsound[Missing], k)
			}
			return true
		})
	})
}

func at(k fsm.ChunkKey, version uint64) *metapb.ChunkAt {
	return &metapb.ChunkAt{File: k.File, Index: k.Index, Version: version}
}

// member handles the replica of a member of its chunk.
//
//   - A replica in sync at the table's version needs no answer.
//   - A replica in state syncing was rebuilt, and its server ended before it heard so. The server
//     promotes it by itself when it finds it among those to bump.
//   - A replica in state stale contradicts the table, so it counts as damaged.
//   - A replica with a higher version than the table's was made the source among unverified
//     replicas, and the table is about to follow (R6). While a chunk is rebuilt, its target has the
//     higher version from when it was prepared.
func (a *admission) member(h held, c *fsm.Chunk) {
	if h.state != StateInSync || h.version != c.Version {
		a.bump = append(a.bump, at(h.key, max(c.Version, h.version)))
	}
	if h.version > c.Version && h.state != StateSyncing {
		a.ahead = append(a.ahead, h)
	}
	a.health(h)
}

// inUse tells whether a replica may belong to a volume that recovered metadata know nothing of: it
// was made a member, and was never told that it is none any more. A replica without any writes does
// not count, since it may have been created in vain.
func (h held) inUse(v *fsm.View, server uint32) bool {
	_, err := v.File(h.key.File)
	return h.state == StateInSync && !h.unused && (err == nil || v.Lacks(h.key.File) && !v.IsGarbage(server, h.key))
}

func (a *admission) health(h held) {
	if rebuilt := h.state == StateSyncing && !a.verifying; h.state != StateInSync && !rebuilt {
		a.unsound[Missing] = append(a.unsound[Missing], h.key)
		return
	}
	switch h.cause {
	case CauseNone:
		if h.damaged {
			a.unsound[Corrupt] = append(a.unsound[Corrupt], h.key)
		}
	case CauseProcessDied:
		a.unsound[ProcessDied] = append(a.unsound[ProcessDied], h.key)
	case CauseOutdated:
		a.unsound[Outdated] = append(a.unsound[Outdated], h.key)
	default:
		a.unsound[MachineDied] = append(a.unsound[MachineDied], h.key)
	}
}

// mark records the decision in the session. Called with its mu held.
func (a *admission) mark(s *Session) {
	for level, keys := range a.unsound {
		for _, k := range keys {
			s.mark(k, Health(level))
		}
	}
	for _, k := range a.leftover {
		s.leftover.Add(k)
	}
	for _, k := range a.spared {
		s.spared.Add(k)
		s.registry.hasSpared.Store(true)
	}
	s.files, s.records, s.shards.unrecorded = a.reported, a.records, a.unrecorded
	for _, h := range a.ahead {
		s.ahead[h.key] = Newer{h.version, h.blocks}
	}
}

// pages divides the admission into messages.
func (a *admission) pages() (pages []*metapb.Admission) {
	for _, bump := range cut(a.bump) {
		pages = append(pages, &metapb.Admission{Members: bump})
	}
	for _, stale := range cut(a.stale) {
		pages = append(pages, &metapb.Admission{Stale: stale})
	}
	for _, unknown := range cut(a.unknown) {
		pages = append(pages, &metapb.Admission{Unknown: unknown})
	}
	return append(pages, &metapb.Admission{Last: true, Confirms: true})
}

func cut(list []*metapb.ChunkAt) [][]*metapb.ChunkAt {
	return slices.Collect(slices.Chunk(list, admissionPage))
}
