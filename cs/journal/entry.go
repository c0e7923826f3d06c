package journal

import (
	"cmp"
	"slices"

	"pstorage/cs/chunk"
)

// Entry puts a replica into its store's activity log, and may give it a new layer.
type Entry struct {
	ID    chunk.ID
	Layer uint32 // 0: it gets none
	Seq   uint64 // the number of its record
}

// roomForCopy is the most space that the copy of an entry takes, with the padding before it.
const roomForCopy = page

func (r *Record) isEntry() bool { return r.Blocks == 0 }

// AppendEntry adds an entry, and reports whether it could: it does not wait for space. Sync makes
// the entry durable. appended runs before any later record is appended or sealed, and must neither
// block nor use the journal.
func (j *Journal) AppendEntry(id chunk.ID, layer uint32, appended func(Entry)) bool {
	if !j.take(RoomForCode+roomForCopy, j.capacity()) {
		return false
	}
	defer j.Release(RoomForCode)
	j.mu.Lock()
	defer j.mu.Unlock()
	r := Record{ID: id, Layer: layer, Code: entryCode}
	if j.err != nil || j.append(&r) != nil {
		j.Release(roomForCopy)
		return false
	}
	e := Entry{id, layer, r.Seq}
	j.uncopied = append(j.uncopied, e)
	appended(e)
	return true
}

// copyEntries repeats the pending entries in a later page. Files change as soon as an entry is
// durable, and until a later record confirms that, a damaged entry looks like a torn tail. The
// caller holds mu.
func (j *Journal) copyEntries() error {
	entries := j.uncopied
	if len(entries) == 0 {
		return nil
	}
	defer j.Release(int64(len(entries)) * roomForCopy)
	j.uncopied = entries[:0]
	padding := int(-j.head.Off % page / unit) // further copies serve as padding
	for i := range padding + len(entries) {
		e := entries[i%len(entries)]
		if err := j.append(&Record{ID: e.ID, Layer: e.Layer, First: uint32(j.head.Seq - e.Seq), Code: entryCode}); err != nil {
			return err
		}
	}
	return nil
}

// Entries returns the entries from a record's number on, in order. It is a Replay, and includes the
// entries among the Remnants, which may have been durable. With an error, it returns those read so
// far.
func (j *Journal) Entries(from uint64, progress func() error) (all []Entry, err error) {
	note := func(r *Record) error {
		if seq := r.Seq - uint64(r.First); r.isEntry() && seq >= from {
			all = append(all, Entry{r.ID, r.Layer, seq})
		}
		return progress()
	}
	_, err = j.walk(note)
	for i := 0; i < len(j.remnants) && err == nil; i++ {
		err = note(&j.remnants[i])
	}
	slices.SortFunc(all, func(a, b Entry) int { return cmp.Compare(a.Seq, b.Seq) })
	return slices.Compact(all), err
}
