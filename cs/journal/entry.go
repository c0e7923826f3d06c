package journal

import (
	"cmp"
	"math"
	"slices"

	"pstorage/cs/chunk"
)

// Entry puts a replica into its store's activity log, and may give it a new layer.
type Entry struct {
	ID    chunk.ID
	Layer uint32 // 0: it gets none
	Seq   uint64 // the number of its record
}

func (r *Record) isEntry() bool { return r.Blocks == 0 }

// AppendEntry adds an entry, and reports whether it could: it waits neither for space in the ring
// nor for space in the header. A sync makes it durable. appended runs before any later record is
// appended or sealed, and must neither block nor use the journal.
func (j *Journal) AppendEntry(id chunk.ID, layer uint32, appended func(Entry)) bool {
	if !j.take(RoomForCode, j.capacity()) {
		return false
	}
	defer j.Release(RoomForCode)
	j.mu.Lock()
	defer j.mu.Unlock()
	r := Record{ID: id, Layer: layer, Code: entryCode}
	if j.err != nil || len(j.unsynced) == maxListed || j.append(&r) != nil {
		return false
	}
	e := Entry{id, layer, r.Seq}
	j.unsynced = append(j.unsynced, e)
	appended(e)
	return true
}

// unsyncedBetween returns the entries in a range of numbers that are not known to be durable.
func (j *Journal) unsyncedBetween(from, to uint64) []Entry {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(j.unsynced), func(e Entry) bool { return e.Seq < from || e.Seq >= to })
}

// Entries returns the entries from a record's number on, in order. It is a Replay, and includes
// those in the header and among the Remnants, which may have been durable. With an error, it
// returns those read so far.
func (j *Journal) Entries(from uint64, progress func() error) (all []Entry, err error) {
	all = j.unsyncedBetween(from, math.MaxUint64)
	note := func(r *Record) error {
		if r.isEntry() && r.Seq >= from {
			all = append(all, Entry{r.ID, r.Layer, r.Seq})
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
