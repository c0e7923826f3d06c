package loss

import (
	"context"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/scrubpb"
)

// endRewritten ends the warning torn-blocks-kept of the files whose kept blocks nothing reads any
// more. A file's check stops at its first block that remains, so an unchanged file costs little.
func (t *Tracker) endRewritten(ctx context.Context) {
	var files []uint64
	_ = t.leader.View(func(v *fsm.View) error { files = v.LostWrites().Kept().Files(); return nil }) // if that fails, this leader is ending
	for _, file := range files {
		for ctx.Err() == nil && t.endFirstRewritten(ctx, file) {
		}
	}
}

// endFirstRewritten removes a file's first record if its blocks were rewritten on all members, and
// reports whether it did.
func (t *Tracker) endFirstRewritten(ctx context.Context, file uint64) bool {
	var r *scrubpb.KeptBlocks
	var l level
	_ = t.leader.View(func(v *fsm.View) error {
		if r = v.LostWrites().Kept().First(file); r != nil {
			l = ownLevel(v, fsm.KeyOf(r.Chunk))
		}
		return nil
	})
	if r == nil || r.Pending || l.key.File != file {
		return false
	}
	m := &scrubpb.Examine{Chunk: r.Chunk, Version: l.version, Mode: scrubpb.Examine_VIEWS, Kept: r.Blocks}
	for _, layer := range l.layers {
		m.Ranges = append(m.Ranges, &scrubpb.Range{Layer: layer.Number})
	}
	if len(l.insync) == 0 && l.version != 0 { // the chunk exists, but has no replica to ask
		return false
	}
	for _, server := range l.insync {
		s := t.sessions.Get(server)
		if s == nil || s.Health(l.key) != sessions.Sound {
			return false
		}
		result, _ := s.Do(ctx, &metapb.Command{Command: &metapb.Command_Examine{Examine: m}}, tableTimeout)
		if !result.GetExamined().GetRewritten() {
			return false
		}
	}
	_, err := t.leader.Propose(ctx, command(&scrubpb.LossChange{Rewritten: &scrubpb.KeptBlocks{Chunk: r.Chunk, Revision: r.Revision}}))
	return err == nil
}
