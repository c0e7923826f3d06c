package loss

import (
	"context"
	"time"

	"pstorage/internal/fanout"
	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/scrubpb"
)

const (
	// searchBatch is how many chunks are searched between two commits.
	searchBatch = 256
	// searchPoll is how often the Tracker checks whether a search is due, or can continue.
	searchPoll = 500 * time.Millisecond
	// maxDeferred limits the records that the search creates for chunks that it cannot read. They
	// let it pass a few offline chunks, but not a cluster whose servers are all down or too old.
	maxDeferred = 4 * searchBatch
)

// search reads the block tables of all chunks whenever the metadata asks for that. It rests as long
// as it has worked.
func (t *Tracker) search(ctx context.Context) {
	for pause := time.Duration(0); retry.Sleep(ctx, pause) == nil; {
		start := time.Now()
		if pause = searchPoll; t.searchNext(ctx) {
			pause = time.Since(start)
		}
	}
}

// searchNext records the suspect chunks of one batch, and reports whether the search has advanced.
func (t *Tracker) searchNext(ctx context.Context) bool {
	batch, next, deferred := t.unsearched()
	if next == nil {
		return false
	}
	lost, unreadable := make([]bool, len(batch)), make([]bool, len(batch))
	_ = fanout.Run(len(batch), batchSize, func(i int) error {
		c := &census{sessions: t.sessions, volumes: map[uint64]*exposure{}}
		unreadable[i] = !c.visit(ctx, &batch[i], nil)
		lost[i] = c.remains
		return nil
	})
	change := &scrubpb.LossChange{Searched: next}
	for i, l := range batch {
		if unreadable[i] {
			if deferred++; deferred > maxDeferred {
				return false
			}
		}
		if lost[i] || unreadable[i] {
			change.Suspect = append(change.Suspect, &scrubpb.Chunk{File: l.key.File, Index: l.key.Index})
		}
	}
	_, err := t.leader.Propose(ctx, command(change))
	return err == nil
}

// unsearched returns the next chunks without a record, the position after them, and the number of
// records that are not counted yet. next is nil unless a search is running.
func (t *Tracker) unsearched() (batch []level, next *scrubpb.LossChange_Search, deferred int) {
	err := t.leader.View(func(v *fsm.View) error {
		from, running := v.LostChunks().Search()
		if !running {
			return nil
		}
		next, deferred = &scrubpb.LossChange_Search{}, t.summarize(v).uncounted
		v.AllChunks(from, func(k fsm.ChunkKey, _ *fsm.Chunk) bool {
			if len(batch) == searchBatch {
				next.Next = &scrubpb.Chunk{File: k.File, Index: k.Index}
			} else if l := ownLevel(v, k); !l.separate {
				batch = append(batch, l)
			}
			return next.Next == nil
		})
		return nil
	})
	if err != nil {
		return nil, nil, 0
	}
	return batch, next, deferred
}
