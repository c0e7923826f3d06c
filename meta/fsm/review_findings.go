package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// findings applies to recovered metadata what the chunk servers know about files. That precedes the
// adoption of their chunks, which count by the attributes of the file's volume. Each step can be
// repeated.
type findings struct{ tx *txn }

// record notes the signs of change in a file, or creates the file.
func (t findings) record(f *fsmpb.Finding) {
	n := t.tx.node(f.File)
	if n == nil {
		n = t.create(f)
	}
	if n == nil || n.Directory || n.Deleted != 0 {
		return
	}
	review, heard := Review(t), &fsmpb.Heard{Epoch: f.Epoch, Layer: f.Layer}
	if f.Vanished {
		review.add(f.File, fsmpb.Doubt_VANISHED)
	}
	if len(f.Gone) > 0 && slices.ContainsFunc(n.Layers, func(layer uint32) bool { return isGone(f.Gone, layer) }) {
		review.edit(f.File, func(d *fsmpb.Doubt) { d.Gone = f.Gone })
	}
	if slices.ContainsFunc(t.tx.snapshotsOf(f.File), func(s *fsmpb.Snapshot) bool { return t.tx.needed(s) && isGone(f.Gone, s.Layer) }) {
		review.add(f.File, fsmpb.Doubt_MERGED)
	}
	if n.ReplacedBy != 0 && !n.Copying {
		return
	}
	used := isBehind(n, f.Epoch, f.Layer)
	// A first transfer can end without a trace, and its volumes would be deleted as incomplete.
	if m := t.tx.mirror(n.Mirror); closes(m) && (used || m.Base == nil || len(review.Signs(f.File)) > 0 || discardedFrom(f.Gone) > 0) {
		review.add(f.File, fsmpb.Doubt_MIRRORED)
	}
	if used && n.Trash != nil {
		review.add(f.File, fsmpb.Doubt_RESTORED)
	} else if used && IsFile(n) || n.Capacity > n.Size {
		review.add(f.File, fsmpb.Doubt_RESIZED)
	}
	if n.Copying { // it has one layer, whatever follows the snapshot that it has become
		heard.Layer = 0
	}
	if heard.Layer > n.Layers[len(n.Layers)-1] {
		t.endImport(f.File, n)
	}
	t.tx.applyReported(f.File, n, heard)
	t.cover(f, n)
	if from := discardedFrom(f.Gone); from > 0 && !n.Copying {
		review.add(f.File, fsmpb.Doubt_DISCARDED)
		t.keep(f.File, from-1)
	}
}

// endImport ends the import into a file whose last layer has become a snapshot, since only the end
// of an import can take one. A resumed import or restore would overwrite the later writes.
func (t findings) endImport(file uint64, n *fsmpb.Node) {
	if n.Incoming != nil && len(n.Mirror) == 0 {
		n.Incoming = nil
		Review(t).add(file, fsmpb.Doubt_IMPORTED)
	}
}

func isGone(runs []*metapb.LayerRun, layer uint32) bool {
	return slices.ContainsFunc(runs, func(r *metapb.LayerRun) bool { return r.First <= layer && layer <= r.Last })
}

// discardedFrom returns the lowest layer that was discarded, or 0.
func discardedFrom(runs []*metapb.LayerRun) (from uint32) {
	for _, r := range runs {
		if r.Last == math.MaxUint32 && (from == 0 || r.First < from) {
			from = r.First
		}
	}
	return from
}

// cover extends a file to the end of the last chunk that was found beyond it.
func (t findings) cover(f *fsmpb.Finding, n *fsmpb.Node) {
	if f.Extent == 0 || f.Extent > MaxSize || n.Link != "" || n.Small == 0 && f.Extent < n.Size+n.ChunkSize {
		return
	}
	if n.Small != 0 {
		t.setContentAside(f.File, n)
	}
	t.grow(f.File, n, f.Extent)
	Review(t).add(f.File, fsmpb.Doubt_RESIZED)
}

// grow extends a file regardless of quotas.
func (t findings) grow(file uint64, n *fsmpb.Node, size uint64) {
	before := charged(n)
	if n.Size = max(n.Size, size); n.Capacity <= n.Size {
		n.Capacity = 0
	}
	if n.Incoming != nil {
		n.Incoming.Size = n.Size
	}
	t.tx.recount(quotaDirectory(n), before, charged(n))
	t.tx.putNode(file, n)
}

// setContentAside moves the content of a small file that has chunks now to a file of its own. The
// next holder would write it over the newer data, yet it is the only copy if the move was cut off.
func (t findings) setContentAside(file uint64, n *fsmpb.Node) {
	tx, content := t.tx, slices.Clone(t.tx.contents.Get(nodeKey(file)))
	tx.putContent(file, n, nil)
	n.Small, n.Token = 0, cmp.Or(n.Token, restoredToken)
	if len(content) == 0 {
		return
	}
	id := tx.count(lastNodeKey)
	aside := &fsmpb.Node{Parent: Root, Name: foundName(tx, id), ChunkSize: n.ChunkSize, Layers: []uint32{FirstLayer}, Clean: true, Created: n.Created}
	tx.putContent(id, aside, content)
	aside.Small = 1
	tx.put(tx.names, nameKeyOf(Root, aside.Name), nodeKey(id))
	t.grow(id, aside, uint64(len(content)))
	Review(t).add(id, fsmpb.Doubt_FOUND)
}

// create adds a file that was created in the lost changes, in the place that its origin names. It
// returns nil if the file is not one of those.
func (t findings) create(f *fsmpb.Finding) *fsmpb.Node {
	if !t.tx.lacks(f.File) || f.ChunkSize == 0 {
		return nil
	}
	parent := t.parentFor(f.Origin.GetParent(), f.File, f.ChunkSize)
	switch kind := f.Origin.GetKind(); {
	case parent == nil:
	case kind == metapb.Origin_ROLLBACK && t.rollBack(f.File, t.tx.volumeOf(parent.File), parent):
		Review(t).add(f.File, fsmpb.Doubt_ROLLED_BACK)
		return t.leftBehind(f)
	case kind == metapb.Origin_COPY && t.beginCopy(f, parent):
		return t.leftBehind(f)
	}
	n, err := t.tx.addFoundFile(f.File, &fsmpb.FoundFile{ChunkSize: f.ChunkSize, Created: f.Now}, f.Layer)
	if err != nil {
		return nil
	}
	t.grow(f.File, n, min(f.Origin.GetSize(), MaxSize))
	Review(t).add(f.File, fsmpb.Doubt_FOUND)
	switch {
	case parent != nil:
		t.link(f.File, parent)
	case f.Origin.GetKind() == metapb.Origin_COPY: // it is all that is left of its original
		t.link(f.File, t.parentFor(f.Origin.Base, f.File, f.ChunkSize))
		t.insert(f.File, FirstLayer, f.Origin.Parent)
	case f.Origin != nil:
		Review(t).add(f.File, fsmpb.Doubt_UNLINKED)
	}
	return t.tx.node(f.File)
}

// leftBehind makes a new file one that an unknown holder has left, as addFoundFile does.
func (t findings) leftBehind(f *fsmpb.Finding) *fsmpb.Node {
	n := t.tx.node(f.File)
	n.Clean, n.Epoch = false, number(t.tx.cluster.Get(epochKey))
	if !n.Copying {
		n.Layers = []uint32{max(f.Layer, FirstLayer)}
	}
	t.grow(f.File, n, min(f.Origin.Size, MaxSize))
	return n
}

// parentFor returns the snapshot that a level names, if a file can read from it. It restores the
// record of a snapshot that was taken in the lost changes.
func (t findings) parentFor(level *metapb.Origin_Level, file, chunkSize uint64) *fsmpb.Snapshot {
	tx := t.tx
	if level == nil {
		return nil
	}
	s := tx.snapshot(level.Id)
	if s == nil && tx.node(level.File).GetChunkSize() == chunkSize {
		s = t.insert(level.File, level.Layer, level)
	}
	if s == nil || s.Pending {
		return nil
	}
	s = tx.standIn(s)
	circular := slices.ContainsFunc(tx.chain(s), func(below *fsmpb.Snapshot) bool { return below.File == file })
	if circular || tx.node(s.File).ChunkSize != chunkSize || tx.depth(s.File) >= MaxParents {
		return nil
	}
	return s
}

// insert returns the snapshot of a file's layer, and adds a hidden one if there is none. level has
// its ID and size, if they are known. The file continues above it.
func (t findings) insert(file uint64, layer uint32, level *metapb.Origin_Level) *fsmpb.Snapshot {
	tx, n := t.tx, t.tx.node(file)
	if n == nil || n.Directory || n.Deleted != 0 || n.Copying || n.Small != 0 || layer == 0 || layer >= math.MaxUint32-1 {
		return nil
	}
	s := tx.snapshot(tx.layers.Get(layerKey(file, layer)))
	switch top := n.Layers[len(n.Layers)-1]; {
	case s != nil && !bytes.Equal(s.Id, lostSnapshotID(file, layer)):
		return s
	case s != nil && (level == nil || tx.needed(s)):
		s.Size = max(s.Size, min(level.GetSize(), MaxSize))
		tx.putSnapshot(s)
		t.grow(file, n, s.Size)
		return s
	case s != nil: // it gets its real ID and size
		tx.dropSnapshot(s)
	case len(n.Layers) >= MaxSnapshots || n.ReplacedBy != 0 && layer >= top:
		return nil
	case layer > top:
		t.endImport(file, n)
		tx.putSnapshot(&fsmpb.Snapshot{Id: lostSnapshotID(file, top), File: file, Layer: top, Size: n.Size, Losses: n.Losses, Deleting: true})
		n.Layers = append(n.Layers, layer, tx.layerAfter(layer))
	case layer == top:
		t.endImport(file, n)
		n.Layers = append(n.Layers, tx.layerAfter(layer))
	default:
		at, _ := slices.BinarySearch(n.Layers, layer)
		n.Layers = slices.Insert(n.Layers, at, layer)
	}
	s = &fsmpb.Snapshot{Id: lostSnapshotID(file, layer), File: file, Layer: layer, Size: n.Size, Losses: n.Losses, Deleting: true, Created: n.Created}
	if level != nil {
		s.Size = min(level.Size, MaxSize)
	}
	if id := level.GetId(); len(id) == SnapshotIDSize && tx.snapshot(id) == nil {
		s.Id = id
	}
	tx.putSnapshot(s)
	if n.Flattening { // it has ended, since a snapshot was taken
		n.Flattening = false
		tx.putChild(file, n)
	}
	t.grow(file, n, s.Size)
	t.order(file)
	return tx.snapshot(s.Id)
}

// keep returns the snapshot of a file's layer, which it shows to users unless they have deleted it.
// The layer then survives the acceptance, in case it has the data that they want.
func (t findings) keep(file uint64, layer uint32) *fsmpb.Snapshot {
	s := t.insert(file, layer, nil)
	if s == nil || !bytes.Equal(s.Id, lostSnapshotID(file, layer)) {
		return s
	}
	if name := fmt.Sprintf("recovered-%d-%d", file, layer); t.tx.named(file, name) == nil {
		s.Name = name
	}
	s.Deleting, s.Description = false, "the state before a rollback that mds-recover has repeated"
	t.tx.putSnapshot(s)
	t.order(file)
	return t.tx.snapshot(s.Id)
}

// order records again which snapshot precedes each one of a file, and of the files above it.
func (t findings) order(file uint64) {
	tx := t.tx
	if tx.copyIn(file) != nil {
		return
	}
	before := seenAs(tx.parent(tx.node(file)))
	for _, s := range tx.snapshotsOf(file) {
		s.Parent = before
		tx.putSnapshot(s)
		before = seenAs(s)
		for _, child := range tx.childrenOf(s.Id) {
			t.order(child)
		}
	}
}

// link makes a file a clone of a snapshot, if there is one.
func (t findings) link(file uint64, parent *fsmpb.Snapshot) {
	if parent != nil {
		t.tx.reparent(file, t.tx.node(file), parent.Id)
		t.order(file)
		LostChunks(t).expose(file)
	}
}

// rollBack repeats the rollback of a volume to a snapshot, with id as the new file.
func (t findings) rollBack(id, volume uint64, to *fsmpb.Snapshot) bool {
	tx := t.tx
	if n := tx.node(volume); !isLinked(n) || n.Removed || id <= volume {
		return false
	}
	if n := tx.node(volume); !Review(t).has(volume, fsmpb.Doubt_DISCARDED) && t.keep(volume, n.Layers[len(n.Layers)-1]) == nil {
		return false
	}
	tx.giveUpPending(volume)
	old := tx.node(volume)
	old.Holder, old.Clean = nil, true // as it was at the rollback
	tx.recount(old.Parent, charged(old), to.Size)
	succeed(tx, id, volume, old, to)
	Review(t).remove(volume, fsmpb.Doubt_DISCARDED)
	return true
}

// beginCopy repeats the beginning of a copy, but only of one that has replaced its original.
func (t findings) beginCopy(f *fsmpb.Finding, of *fsmpb.Snapshot) bool {
	base := t.parentFor(f.Origin.Base, f.File, f.ChunkSize)
	if f.Origin.Base != nil && base == nil || !t.wasReplaced(of, base.GetId()) {
		return false
	}
	addCopy(t.tx, f.File, of, base.GetId())
	return true
}

// wasReplaced reports whether the chunk servers have deleted a level of a chain above a base. That
// happens only after a copy of those levels is complete, or nothing reads them any more.
func (t findings) wasReplaced(top *fsmpb.Snapshot, base []byte) bool {
	for _, s := range t.tx.chain(top) {
		if bytes.Equal(s.Id, base) {
			break
		}
		if d := Review(t).doubt(s.File); isGone(d.Gone, s.Layer) || slices.Contains(d.Signs, fsmpb.Doubt_VANISHED) {
			return true
		}
	}
	return false
}

// settle repeats the changes of a file that only all findings together prove.
func (t findings) settle(f *fsmpb.Finding) {
	tx, review, n := t.tx, Review(t), t.tx.node(f.File)
	if n == nil || n.Directory {
		return
	}
	flattened := n.Flattening || f.Origin.GetFlattening()
	switch parent := tx.parent(n); {
	case n.Copying:
		t.endCopy(f.File, n)
		return
	case review.has(f.File, fsmpb.Doubt_UNLINKED):
		if parent := t.parentFor(f.Origin.GetParent(), f.File, n.ChunkSize); parent != nil {
			t.link(f.File, parent)
			review.remove(f.File, fsmpb.Doubt_UNLINKED)
		}
	case parent != nil && flattened && !t.hasCopy(parent) && t.wasReplaced(parent, nil):
		former := tx.parentVolume(n)
		n.Flattening = false
		tx.reparent(f.File, n, nil)
		t.order(f.File)
		tx.pruneRetired(former)
		review.add(f.File, fsmpb.Doubt_FLATTENED)
	}
	if review.has(f.File, fsmpb.Doubt_MIRRORED) {
		t.forgetTransfer(f)
	}
	if review.has(f.File, fsmpb.Doubt_DISCARDED) {
		t.reopen(f)
	}
}

// hasCopy reports whether an unfinished copy of a snapshot is among its children.
func (t findings) hasCopy(s *fsmpb.Snapshot) bool {
	return slices.ContainsFunc(t.tx.childrenOf(s.Id), func(child uint64) bool { return t.tx.node(child).GetCopying() })
}

// endCopy completes or abandons a copy, if the lost changes have done so.
func (t findings) endCopy(file uint64, n *fsmpb.Node) {
	switch {
	case Review(t).has(file, fsmpb.Doubt_VANISHED) || !t.tx.keeps(file, n):
		t.tx.forgetNode(file, n)
	case t.wasReplaced(t.tx.parent(n), n.CopyBase):
		n.Holder, n.Clean = nil, true
		replaceOriginal(t.tx, file, n, lostSnapshotID(file, FirstLayer))
		Review(t).add(file, fsmpb.Doubt_COMPACTED)
	}
}

// reopen rolls a volume whose successor was not found back to the newest data that is left. Chunk
// servers keep no write to its discarded layers.
func (t findings) reopen(f *fsmpb.Finding) {
	tx, n := t.tx, t.tx.node(f.File)
	if n == nil || !isLinked(n) || tx.depth(f.File) >= MaxParents {
		return
	}
	if left := t.keep(f.File, max(discardedFrom(f.Gone), 1)-1); left != nil {
		if id := tx.count(lastNodeKey); t.rollBack(id, f.File, left) {
			Review(t).add(id, fsmpb.Doubt_DISCARDED)
		}
	}
}

// OriginOf returns what chunk servers are to store about a file, so that recovered metadata can
// find its parent again. It is nil for a file without one.
func OriginOf(v *View, file uint64) *metapb.Origin {
	n := v.node(file)
	if n == nil || v.level() < ReviewLevel || len(n.ParentSnapshot) == 0 && n.ReplacedBy == 0 {
		return nil
	}
	level := func(s *fsmpb.Snapshot) *metapb.Origin_Level {
		if s == nil {
			return nil
		}
		return &metapb.Origin_Level{Id: OriginalID(s), File: s.File, Layer: s.Layer, Size: s.Size}
	}
	parent := v.parent(n)
	o := &metapb.Origin{Parent: level(parent), Size: n.Size, Flattening: n.Flattening}
	switch copied := v.copyIn(file); {
	case copied != nil:
		o.Kind, o.Parent, o.Base = metapb.Origin_COPY, &metapb.Origin_Level{Id: copied.CopyOf, Size: copied.Size}, o.Parent
	case parent == nil:
		return nil
	case n.Copying:
		o.Kind, o.Base = metapb.Origin_COPY, level(v.snapshot(n.CopyBase))
	case v.volumeOf(parent.File) == v.volumeOf(file):
		o.Kind = metapb.Origin_ROLLBACK
	}
	return o
}
