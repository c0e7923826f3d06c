package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/packpb"
	"pstorage/meta/rules"
)

// A pack is stranded when its chunk has lost blocks that the pack may still have. It lacks the
// writes since packing, so nothing reads it until an administrator asks for its recovery.

// Recoverable reports whether a volume or its snapshots depend on a chunk with a stranded pack.
func (t Packs) Recoverable(volume uint64) bool {
	stranded := func(file uint64) bool { return t.Usage(file).Stranded > 0 }
	return stranded(0) && slices.ContainsFunc((&View{t.table.tx}).DataFiles(volume), stranded)
}

// setState ignores a nil pack.
func (t packTable) setState(old *packpb.Pack, state packpb.Pack_State) {
	if old != nil {
		p := proto.CloneOf(old)
		p.State = state
		t.replace(old, p)
	}
}

// strand keeps the packs of a chunk that has lost all of its replicas (ShardKeep).
func (t packTable) strand(k ChunkKey) {
	if t.tx.level() < ParityLevel || t.tx.left.Has(rules.ShardKeep) {
		return
	}
	for _, p := range t.listed(chunkPacksKey(k)) {
		t.setState(p, packpb.Pack_STRANDED)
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
			if p.State == packpb.Pack_STRANDED {
				t.setState(p, packpb.Pack_RECOVERING)
			}
		}
		t.tx.raiseDataGeneration(file)
	}
	return nil
}
