package store

import (
	"pstorage/cs/journal"
)

// fullDiskReplay replays a journal on a full disk. The usual replay, in order, may need space that
// the disk does not have: for blocks that were written, and later freed again.
//
//  1. The first pass finds the last record of each block.
//  2. The second pass punches the blocks that end without data. It leaves their codes, because a
//     power cut may have taken the pages of the table, which then need space too.
//  3. The third pass applies the last records, which need no more space than they had.
type fullDiskReplay struct {
	p    *replayer
	last map[journaled]uint64 // number of the last record of each block that has a record with data; the others may be too many to remember
}

// journaled is a block with records in the journal.
type journaled struct {
	key   layerKey
	block uint32
}

// replayOnFullDisk replays the journal in these passes.
func (p *replayer) replayOnFullDisk() (n uint64, err error) {
	t := &fullDiskReplay{p, map[journaled]uint64{}}
	if n, err = p.s.journal.Replay(t.note); err != nil {
		return n, err
	}
	p.punchOnly = true
	if _, err = p.pass(t.giveBack, false); err != nil {
		return n, err
	}
	p.punchOnly = false
	p.done.Store(0)
	_, err = p.pass(t.pick, true)
	return n, err
}

func (t *fullDiskReplay) note(r *journal.Record) error {
	if t.p.wanted(r) {
		for block := r.First; block < r.First+r.Blocks; block++ {
			at := journaled{layerKey{r.ID, r.Layer}, block}
			if _, has := t.last[at]; has || r.Sums != nil {
				t.last[at] = r.Seq
			}
		}
	}
	return nil
}

// isLast tells whether a record has the final content of a block. For blocks that never get data,
// each record counts as the last: they take no space, and all of their records are applied in
// order.
func (t *fullDiskReplay) isLast(r *journal.Record, block uint32) bool {
	last, has := t.last[journaled{layerKey{r.ID, r.Layer}, block}]
	return !has || last == r.Seq
}

func (t *fullDiskReplay) giveBack(r *journal.Record, apply func(*journal.Record) error) error {
	if r.Sums != nil {
		return nil
	}
	return t.pick(r, apply)
}

// pick calls apply for the blocks of which the record is the last.
func (t *fullDiskReplay) pick(r *journal.Record, apply func(*journal.Record) error) error {
	for from := uint32(0); from < r.Blocks; {
		n := uint32(1)
		for from+n < r.Blocks && t.isLast(r, r.First+from+n) == t.isLast(r, r.First+from) {
			n++
		}
		if t.isLast(r, r.First+from) {
			part := r.Part(from, n)
			if err := apply(&part); err != nil {
				return err
			}
		}
		from += n
	}
	return nil
}
