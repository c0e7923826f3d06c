package fsm

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/packpb"
	"pstorage/meta/rules"
	"pstorage/meta/scrubpb"
)

// A pack is stranded when its chunk has lost blocks that the pack may still have. It lacks the
// writes since packing, so those blocks return only when an administrator asks for its recovery.

// Recoverable reports whether a volume or its snapshots depend on a chunk with a stranded pack.
func (t Packs) Recoverable(volume uint64) bool {
	stranded := func(file uint64) bool { return t.Usage(file).Stranded > 0 }
	return stranded(0) && slices.ContainsFunc((&View{t.table.tx}).DataFiles(volume), stranded)
}

// orphanPrefix begins the key of an orphaned pack in the cluster bucket; part of the format. The
// value is the pack's file, or 0 if that is unknown.
const orphanPrefix = "orphaned-pack/"

func orphanKey(pack uint64) []byte { return append([]byte(orphanPrefix), nodeKey(pack)...) }

// IsOrphaned reports whether recovered metadata found shards of a pack, but not its chunk. They may
// be the last copy of that chunk, so they stay until the recovery is accepted, and after that for
// as long as their file exists.
func (t Packs) IsOrphaned(pack uint64) bool {
	tx, key := t.table.tx, orphanKey(pack)
	return tx.cluster.Get(key) != nil && (Review{tx}.Pending() || t.table.hasOwner(key))
}

func (t packTable) hasOwner(orphan []byte) bool {
	n := t.tx.node(number(t.tx.cluster.Get(orphan)))
	return n != nil && !n.Directory
}

// Orphans counts the orphaned packs without a file, and those with one.
func (t Packs) Orphans() (unowned, owned uint64) {
	for _, key := range keysWith(t.table.tx.cluster, []byte(orphanPrefix)) {
		if t.table.hasOwner(key) {
			owned++
		} else {
			unowned++
		}
	}
	return unowned, owned
}

// settleOrphans forgets the orphaned packs without a file.
func (t packTable) settleOrphans() {
	for _, key := range keysWith(t.tx.cluster, []byte(orphanPrefix)) {
		if !t.hasOwner(key) {
			t.tx.delete(t.tx.cluster, key)
		}
	}
}

func (t packTable) setState(old *packpb.Pack, state packpb.Pack_State, stillRead bool) {
	p := proto.CloneOf(old)
	p.State, p.StillRead = state, stillRead
	t.replace(old, p)
}

// suspend strands a pack, or ends its recovery. It ignores a nil pack. Blocks may have been copied
// back until now, so the data generation rises.
func (t packTable) suspend(p *packpb.Pack, state packpb.Pack_State) {
	if p == nil {
		return
	}
	t.setState(p, state, p.Live())
	t.tx.raiseDataGeneration(p.Identity.File)
	if !p.Stranded() {
		t.stopFlattening(p.Identity.File)
	}
}

// stopFlattening cancels the flattening of a file's clones, which would copy its lost blocks.
func (t packTable) stopFlattening(file uint64) {
	for _, id := range t.tx.dependents(file) {
		n := t.tx.node(id)
		if n.GetFlattening() && slices.ContainsFunc(t.tx.chain(t.tx.parent(n)), func(s *fsmpb.Snapshot) bool { return s.File == file }) {
			n.Flattening = false
			t.tx.putChild(id, n)
		}
	}
}

// checkDetach fails if a copy of some levels would have lost blocks that their stranded packs may
// still supply, because no recovery reaches the copy. Only the losses of a volume count, or those
// of all for 0, and only until they are acknowledged.
func (t packTable) checkDetach(levels []*fsmpb.Snapshot, volume uint64) error {
	waits := func(r *scrubpb.LostChunk_Reader) bool { return !r.Acknowledged && (volume == 0 || r.Volume == volume) }
	for _, s := range levels {
		if t.usage(s.File).Stranded == 0 {
			continue
		}
		for _, p := range t.listed(packKey(chunkPackPrefix, s.File)) {
			if p.State == packpb.Pack_RECOVERING || p.Stranded() && slices.ContainsFunc(LostChunks(t).Get(ChunkOfPack(p)).GetReaders(), waits) {
				return ErrRecoverable
			}
		}
	}
	return nil
}

// CheckCopy returns ErrRecoverable if a copy would replace a level whose lost blocks can be
// recovered.
func (t Packs) CheckCopy(c *Copy) error {
	levels := t.table.tx.chain(t.table.tx.snapshot(c.Original))
	return t.table.checkDetach(levels[:min(c.Levels, len(levels))], 0)
}

// strand keeps the packs of a chunk that has lost all of its replicas (ShardKeep).
func (t packTable) strand(k ChunkKey) {
	if t.tx.level() < ParityLevel || t.tx.left.Has(rules.ShardKeep) {
		return
	}
	for _, p := range t.listed(chunkPacksKey(k)) {
		if p.Live() {
			t.setState(p, cmp.Or(p.State, packpb.Pack_STRANDED), false)
			t.stopFlattening(k.File)
		}
	}
}

// startRecovery marks the stranded packs that a volume or its snapshots depend on. The data
// generation rises now and at each release, so no copy from before or in between is built upon.
func (t packTable) startRecovery(volume uint64) error {
	if _, err := t.tx.fileNode(volume); err != nil {
		return err
	}
	for _, file := range (&View{t.tx}).DataFiles(volume) {
		if u := t.usage(file); u.Stranded == u.Recovering {
			continue
		}
		for _, p := range t.listed(packKey(chunkPackPrefix, file)) {
			if p.Stranded() {
				t.setState(p, packpb.Pack_RECOVERING, p.StillRead)
			}
		}
		t.tx.raiseDataGeneration(file)
	}
	return nil
}

// cancelRecovery lets a volume be opened with its blocks as they are. Its packs stay stranded.
func (t packTable) cancelRecovery(volume uint64) {
	if all := t.usage(0); all.Recovering+all.Uncertain == 0 || t.tx.node(volume) == nil {
		return
	}
	for _, file := range (&View{t.tx}).DataFiles(t.tx.volumeOf(volume)) {
		for _, p := range t.listed(packKey(chunkPackPrefix, file)) {
			if p.Locks() {
				t.suspend(p, packpb.Pack_STRANDED)
			}
		}
	}
}
