package journal

import (
	"fmt"
	"time"

	"pstorage/cs/chunk"
)

// RoomFor returns the most space, in bytes, that records of this many blocks with data take,
// however the blocks are divided among records.
func RoomFor(blocks int) int64 { return int64(blocks) * (unit + chunk.BlockSize) }

// RoomForCode is the space that a record without data takes.
const RoomForCode = unit

// capacity returns how much of the ring may be used.
func (j *Journal) capacity() int64 { return int64(j.size) - page }

// patience bounds how long a request is held up to slow writers down, while the ring still has
// space for it. It is short because the requests of a connection wait for each other, and the
// client's pings wait behind them.
const patience = 5 * time.Millisecond

// allowed returns how much of the ring may be in use now. While a checkpoint runs, the rest of the
// ring is given out in step with its progress. That slows writers down to the speed of the disk.
// Otherwise they would fill the ring and then stop until the checkpoint ends, and their clients
// would take the server for dead. The caller holds mu.
func (j *Journal) allowed() int64 {
	limit := j.capacity()
	if j.done == j.all {
		return limit
	}
	from := max(j.base, limit/2)
	return from + (limit-from)*int64(j.done+1)/int64(j.all+1)
}

// Proceeds reports the progress of a checkpoint: done of all files are durable. A checkpoint begins
// with done 0, and has ended when both are 0.
func (j *Journal) Proceeds(done, all int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if done == 0 {
		j.base, j.done = int64(j.head.Off-j.tail), 0
	}
	j.done, j.all = max(j.done, done), all
	j.room.Broadcast()
}

// Reserve waits until the ring has space for n bytes of records, in addition to the space that
// others have reserved. The caller must not hold a lock that a checkpoint needs. It returns the
// space by Release once the records are appended.
func (j *Journal) Reserve(n int64) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if n > j.capacity()/2 {
		return fmt.Errorf("%w: cannot reserve %d bytes in a journal of %d bytes", ErrSize, n, j.size)
	}
	waited, patient := false, true
	for j.err == nil {
		used := int64(j.head.Off-j.tail) + j.reserved + n
		if used <= j.allowed() || !patient && used <= j.capacity() {
			break
		}
		if !waited {
			waited = true
			j.waits++
			defer time.AfterFunc(patience, func() {
				j.mu.Lock()
				defer j.mu.Unlock()
				patient = false
				j.room.Broadcast()
			}).Stop()
		}
		j.full()
		j.room.Wait()
	}
	if j.err != nil {
		return j.err
	}
	j.reserved += n
	return nil
}

// Release returns reserved space. Records appended in between were counted twice until now.
func (j *Journal) Release(n int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.reserved -= n
	if j.reserved < 0 {
		panic("journal: more space released than reserved")
	}
	if j.waits > 0 {
		j.room.Broadcast()
	}
}

func (j *Journal) full() {
	if j.opts.Full != nil {
		j.opts.Full()
	}
}

// Append writes a change, as several records if it has many blocks with data. The caller has
// reserved space for them. When Append returns, the operating system has the records; Sync makes
// them durable.
func (j *Journal) Append(r Record) error {
	j.mu.Lock()
	err := j.err
	for err == nil && r.Sums != nil && r.Blocks > maxBlocks {
		part := r
		part.Blocks, part.Sums, part.Data = maxBlocks, r.Sums[:maxBlocks], r.Data[:maxBlocks*chunk.BlockSize]
		err = j.append(&part)
		r.First, r.Blocks, r.Sums, r.Data = r.First+maxBlocks, r.Blocks-maxBlocks, r.Sums[maxBlocks:], r.Data[maxBlocks*chunk.BlockSize:]
	}
	if err == nil {
		err = j.append(&r)
	}
	j.mu.Unlock()
	if err == nil || err == j.Err() {
		return err
	}
	return j.fail("write", err)
}

// append writes one record. The caller holds mu.
func (j *Journal) append(r *Record) error {
	n := r.length()
	if int64(j.head.Off-j.tail)+int64(n) > j.capacity() {
		return fmt.Errorf("no space for %d unreserved bytes", n)
	}
	r.Seq, r.Synced = j.head.Seq, j.durable.Load()
	// Write up to the end of the page, so that the kernel need not read the rest of it from the disk.
	padded := (int(j.head.Off%page)+n+page-1)/page*page - int(j.head.Off%page)
	if cap(j.buf) < padded {
		j.buf = make([]byte, padded)
	}
	buf := j.buf[:padded]
	clear(buf[:headLength(len(r.Sums))])
	clear(buf[n:])
	r.encode(buf[:n], j.seed)
	if err := j.put(buf, j.head.Off); err != nil {
		return err
	}
	used := int64(j.head.Off - j.tail)
	j.head = Position{j.head.Off + uint64(n), j.head.Seq + 1}
	j.written.Store(j.head.Seq)
	j.records++
	if half := j.capacity() / 2; used < half && used+int64(n) >= half {
		j.full()
	}
	return nil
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
	want := j.written.Load()
	j.syncing.Lock()
	defer j.syncing.Unlock()
	if err := j.Err(); err != nil {
		return err
	}
	if j.durable.Load() >= want {
		return nil
	}
	covers := j.written.Load()
	if err := j.f.Sync(); err != nil {
		return j.fail("sync", err)
	}
	j.syncs.Add(1)
	j.durable.Store(covers)
	return nil
}

// Head returns the position of the next record. All records appended so far are below it.
func (j *Journal) Head() Position {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.head
}

// Free frees the space of all records below a position. Their content must be durable in the chunk
// files.
func (j *Journal) Free(to Position) error {
	j.syncing.Lock()
	defer j.syncing.Unlock()
	if err := j.Err(); err != nil {
		return err
	}
	covers := j.written.Load()
	if err := j.setStart(to); err != nil {
		return err
	}
	j.durable.Store(max(j.durable.Load(), covers))
	j.mu.Lock()
	defer j.mu.Unlock()
	j.tail = to.Off
	j.frees++
	j.room.Broadcast()
	return nil
}
