package wire

import (
	"time"

	"pstorage/cs/storeapi"
)

// Small durable writes of a volume that arrive together form a group commit: one worker applies
// them, syncs once, and sends their replies with one system call.

func (r *request) isDurableWrite() bool { return r.op == OpWrite && r.flags&FlagSync != 0 }

// mayGroup reports whether a request is a durable write that would wait for nothing but its sync.
// Any other would delay the rest of its group.
func (sc *serverConn) mayGroup(r *request) bool {
	s := sc.srv
	return s.groupSyncer != nil && r.isDurableWrite() && r.length < largeWrite && sc.refusal(r) == OK &&
		s.isReady(r, r.length) && !s.pace.slow(r.chunk.File)
}

// group adds a durable write to the batch that is being collected for a worker.
func (sc *serverConn) group(r *request, payload []byte) error {
	j, err := sc.awaitJob(r)
	if err != nil {
		return err
	}
	j.fill(payload)
	sc.addPending(j)
	return nil
}

// executeGroup applies a batch of durable writes, and appends their replies after the sync.
func (b *writeBatch) executeGroup(sc *serverConn) {
	begin := time.Now()
	for i := range b.list {
		w := &b.list[i]
		unsynced := w.req
		unsynced.flags &^= FlagSync
		b.written = append(b.written, storeapi.Written{ID: w.req.chunk, Access: w.req.access(), Err: w.w.apply(sc, &unsynced, w.payload, nil)})
	}
	sc.srv.groupSyncer.SyncGroup(b.written)
	for i := range b.list {
		w := &b.list[i]
		w.w.answer(sc, &w.req, b.written[i].Err)
	}
	sc.srv.stats.measured(OpWrite, time.Since(begin), len(b.list))
	clear(b.written)
	b.written = b.written[:0]
}
