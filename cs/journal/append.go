package journal

import (
	"fmt"
	"slices"

	"pstorage/cs/chunk"
)

// maxPending is how many bytes of records are collected in memory before they are written.
const maxPending = 256 << 10

// Append adds a change, as several records if it has many blocks with data. The caller has reserved
// space for them. Sync makes them durable.
//
// Records are collected in memory, and are lost if the process is killed. A replay must not undo
// the change, so if the journal may hold an older record of one of the blocks, the operating system
// has the new one when Append returns.
func (j *Journal) Append(r Record) error {
	if r.Sums != nil {
		buffer := tagBuffers.Get().(*[]byte)
		defer tagBuffers.Put(buffer)
		*buffer = j.tagger.appendTags((*buffer)[:0], r.Data)
		r.tags = *buffer
	}
	j.mu.Lock()
	err, supersedes := j.err, j.live.add(r.ID, r.First, r.Blocks)
	for err == nil && r.Sums != nil && r.Blocks > maxBlocks {
		part := r.Part(0, maxBlocks)
		err = j.append(&part)
		r = r.Part(maxBlocks, r.Blocks-maxBlocks)
	}
	if err == nil {
		err = j.append(&r)
	}
	end, due := j.head.Seq, supersedes || len(j.pending) >= maxPending
	j.mu.Unlock()
	switch {
	case err != nil && err != j.Err():
		return j.fail("write", err)
	case err == nil && due:
		return j.write(end, false)
	}
	return err
}

// WriteOut gives the operating system all records that were appended before the call, so that they
// survive the process.
func (j *Journal) WriteOut() error { return j.write(j.Head().Seq, false) }

// SyncFile makes the records durable that a killed process has left in the page cache.
func (j *Journal) SyncFile() error { return j.f.Sync() }

// append adds one record to the pending ones. The caller holds mu.
func (j *Journal) append(r *Record) error {
	n, used := r.length(), int64(j.head.Off-j.tail)
	if used+int64(n) > j.capacity() {
		return fmt.Errorf("no space for %d unreserved bytes", n)
	}
	r.Seq, r.Synced = j.head.Seq, j.durable.Load()
	at := len(j.pending)
	j.pending = slices.Grow(j.pending, n+page)[:at+n] // with room for the padding
	clear(j.pending[at : at+r.shape().head()])
	r.encode(j.pending[at:], j.seed)
	j.head = Position{j.head.Off + uint64(n), j.head.Seq + 1}
	j.taken.Add(int64(n))
	if !r.isEntry() {
		j.records++
	}
	if half := j.capacity() / 2; used < half && used+int64(n) >= half {
		j.full()
	}
	return nil
}

// write gives the operating system all records with numbers below end, and any later ones, with
// one call. It writes whole pages, so that the kernel need not read the rest of one from the disk.
// Others append meanwhile. With sync, the caller holds syncing, and write may make the records
// durable at once.
func (j *Journal) write(end uint64, sync bool) error {
	j.writing.Lock()
	defer j.writing.Unlock()
	j.mu.Lock()
	err := j.err
	if err != nil || j.written.Load() >= end {
		j.mu.Unlock()
		return err
	}
	sync = sync && len(j.unsynced) == 0 // entries need the header too
	records, head := j.pending, j.head
	begun := int(head.Off % page) // bytes of the last page, which the next write repeats
	j.pending, j.spare = append(j.spare[:0], records[len(records)-begun:]...), records
	j.mu.Unlock()
	pages := append(records, make([]byte, (page-begun)%page)...)
	off, durable := head.Off-uint64(len(records)), false
	if at := off % j.size; sync && j.durable.Load() == j.written.Load() && at+uint64(len(pages)) <= j.size {
		durable, err = j.f.WriteDurable(pages, ringOffset+int64(at))
	}
	if err == nil && !durable {
		err = j.put(pages, off)
	}
	if err != nil {
		return j.fail("write", err)
	}
	j.written.Store(head.Seq)
	if durable {
		j.synced(head.Seq)
	}
	return nil
}

// synced notes a sync of all records with numbers below end. The caller holds syncing.
func (j *Journal) synced(end uint64) {
	j.syncs.Add(1)
	j.setDurable(end)
	if j.opts.Synced != nil {
		j.opts.Synced()
	}
}

func (j *Journal) setDurable(end uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.unsynced = slices.DeleteFunc(j.unsynced, func(e Entry) bool { return e.Seq < end })
	j.durable.Store(end)
}

// put writes bytes to the ring, and continues at its beginning when it reaches the end.
func (j *Journal) put(p []byte, off uint64) error {
	at := off % j.size
	if rest := j.size - at; uint64(len(p)) > rest {
		if _, err := j.f.WriteAt(p[:rest], ringOffset+int64(at)); err != nil {
			return err
		}
		p, at = p[rest:], 0
	}
	_, err := j.f.WriteAt(p, ringOffset+int64(at))
	return err
}

// Sync makes all records durable that were appended before the call. Concurrent calls share one
// sync.
func (j *Journal) Sync() error {
	want := j.Head().Seq
	if j.durable.Load() >= want {
		return j.Err()
	}
	j.syncing.Lock()
	defer j.syncing.Unlock()
	if j.durable.Load() >= want {
		return j.Err()
	}
	if err := j.write(j.Head().Seq, true); err != nil || j.durable.Load() >= want {
		return err
	}
	covers := j.written.Load()
	if len(j.unsyncedBetween(0, covers)) > 0 {
		if err := j.writeHeader(j.header.start); err != nil {
			return err
		}
	} else if err := j.f.Sync(); err != nil {
		return j.fail("sync", err)
	}
	j.synced(covers)
	return nil
}

// Head returns the position of the next record. All records appended so far are below it.
func (j *Journal) Head() Position {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.head
}

// Seal is Head for a checkpoint. Once Free has been called with the position, Holds no longer
// reports the records below it.
func (j *Journal) Seal() Position {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.live.turn(j.head.Seq)
	return j.head
}

// Holds reports whether a replay may apply a record to the block, in any layer. It takes no lock.
// It reports a few blocks of which the journal has no record.
func (j *Journal) Holds(id chunk.ID, block uint32) bool { return j.live.has(id, block) }

// Free frees the space of all records below a position. Their content must be durable in the chunk
// files.
func (j *Journal) Free(to Position) error {
	j.syncing.Lock()
	defer j.syncing.Unlock()
	if err := j.write(j.Head().Seq, false); err != nil {
		return err
	}
	covers := j.written.Load()
	if err := j.setStart(to); err != nil {
		return err
	}
	if covers > j.durable.Load() { // the header's sync has made them durable, but does not confirm them
		j.synced(covers)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.taken.Add(-int64(to.Off - j.tail))
	j.tail = to.Off
	j.live.forget(to.Seq)
	j.frees++
	j.room.Broadcast()
	return nil
}
