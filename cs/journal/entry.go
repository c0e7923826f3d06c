package journal

import "pstorage/cs/chunk"

// Entry puts a replica into its store's activity log, and may give it a new layer.
type Entry struct {
	ID    chunk.ID
	Layer uint32 // 0: it gets none
	Seq   uint64 // the number of its record
}

func (r *Record) isEntry() bool { return r.Blocks == 0 }

// AppendEntry adds an entry, and reports whether it could: it does not wait for space. Sync makes
// the entry durable. appended runs before any later record is appended or sealed, and must neither
// block nor use the journal.
func (j *Journal) AppendEntry(id chunk.ID, layer uint32, appended func(Entry)) bool {
	if !j.take(RoomForCode, j.capacity()) {
		return false
	}
	defer j.Release(RoomForCode)
	j.mu.Lock()
	defer j.mu.Unlock()
	r := Record{ID: id, Layer: layer, Code: entryCode}
	if j.err != nil || j.append(&r) != nil {
		return false
	}
	appended(Entry{id, layer, r.Seq})
	return true
}

// Entries returns the entries from a record's number on. It is a Replay, and includes the entries
// among the Remnants, which may have been durable. With an error, it returns those read so far.
func (j *Journal) Entries(from uint64, progress func() error) (all []Entry, err error) {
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
	return all, err
}
