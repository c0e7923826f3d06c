package raftstore

import (
	"encoding/binary"
	"fmt"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"

	"pstorage/internal/boltsum"
)

// termsBucket has the index at which each term began, also for entries that were compacted since.
// It covers the part of the log without a hole below the last entry. Versions that do not know the
// bucket leave it as it is, so it is corrected when the log is opened.
var termsBucket = []byte("terms")

// span is the entries of one term, from first on.
type span struct {
	first uint64
	term  uint64
	began int64 // when the first one was written, unix ns; 0: not known
}

func spanOf(l *raft.Log) span {
	s := span{first: l.Index, term: l.Term}
	if !l.AppendedAt.IsZero() {
		s.began = l.AppendedAt.UnixNano()
	}
	return s
}

func (s span) encode() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, s.term), uint64(s.began))
}

func decodeSpan(k, v []byte) (s span, err error) {
	if len(k) != 8 || len(v) != 16 {
		return s, fmt.Errorf("term at %x: %w", k, ErrCorrupt)
	}
	return span{binary.BigEndian.Uint64(k), binary.BigEndian.Uint64(v), int64(binary.BigEndian.Uint64(v[8:]))}, nil
}

// lastSpan returns the span of the newest entries; zero if there is none.
func lastSpan(tx *boltsum.Tx) (s span, err error) {
	if k, v := tx.Bucket(termsBucket).Cursor().Last(); k != nil {
		return decodeSpan(k, v)
	}
	return s, nil
}

// noteTerms updates the bucket for entries that are stored after the one of index last.
func noteTerms(tx *boltsum.Tx, last uint64, logs []*raft.Log) error {
	now, err := lastSpan(tx)
	if err != nil {
		return err
	}
	for _, l := range logs {
		if last != 0 && l.Index != last+1 || l.Index < now.first { // a gap: which terms lead up to these entries is unknown
			if err := forgetTerms(tx, 0); err != nil {
				return err
			}
			now = span{}
		}
		if last = l.Index; l.Term == now.term {
			continue
		}
		s := spanOf(l)
		if now == (span{}) {
			s.inTheMiddle()
		}
		if err := tx.Put(termsBucket, indexKey(s.first), s.encode()); err != nil {
			return err
		}
		now = s
	}
	return nil
}

// forgetTerms deletes the terms that began at an index or above.
func forgetTerms(tx *boltsum.Tx, from uint64) error {
	c := tx.Bucket(termsBucket).Cursor()
	for k, _ := c.Seek(indexKey(from)); k != nil; k, _ = c.Seek(indexKey(from)) {
		if err := tx.Delete(termsBucket, k); err != nil {
			return err
		}
	}
	return nil
}

// findTerms corrects the bucket from the log, since a version that does not know it may have
// written entries.
func findTerms(tx *boltsum.Tx) error {
	c := tx.Bucket(logBucket).Cursor()
	var spans []span
	below := uint64(0) // the last index that was read, from the end down
	for k, v := c.Last(); k != nil; k, v = c.Prev() {
		var l raft.Log
		index := binary.BigEndian.Uint64(k)
		if below != 0 && index != below-1 || decode(index, v, &l) != nil { // a hole; or damage, which is reported when the entry is read
			break
		}
		below = index
		if n := len(spans); n > 0 && spans[n-1].term == l.Term {
			spans[n-1] = spanOf(&l)
		} else {
			spans = append(spans, spanOf(&l))
		}
	}
	if below == 0 {
		return nil
	}
	return replaceTerms(tx, below, spans)
}

// replaceTerms replaces the spans from an index on by others, the newest first. Earlier spans stay
// if they lead up to the new ones.
func replaceTerms(tx *boltsum.Tx, from uint64, spans []span) error {
	if err := forgetTerms(tx, from+1); err != nil {
		return err
	}
	before, err := lastSpan(tx)
	if err != nil {
		return err
	}
	if oldest := &spans[len(spans)-1]; before.term == oldest.term { // and its beginning is known
		spans = spans[:len(spans)-1]
	} else {
		if err := forgetTerms(tx, 0); err != nil {
			return err
		}
		oldest.inTheMiddle()
	}
	for _, s := range spans {
		if err := tx.Put(termsBucket, indexKey(s.first), s.encode()); err != nil {
			return err
		}
	}
	return nil
}

// inTheMiddle notes that the span's beginning is unknown: the entry before the first may be of the
// same term.
func (s *span) inTheMiddle() {
	if s.first > 1 {
		s.began = 0
	}
}

// Term is a term with at least one entry.
type Term struct {
	Number uint64
	Began  int64 // when its first entry was written, unix ns; 0: not known
}

// Place says where an index is, compared with the log.
type Place int

// A compacted entry counts as within the log as long as its term is known.
const (
	Within Place = iota
	Before       // before all that is known
	Beyond       // after the last entry
)

// TermAt returns the term of an entry within the log. For an earlier index it returns the first
// known term, for a later one the last.
func (s *Store) TermAt(index uint64) (t Term, p Place, err error) {
	err = s.db.View(func(tx *bolt.Tx) error {
		if last, _ := tx.Bucket(logBucket).Cursor().Last(); last == nil || index > binary.BigEndian.Uint64(last) {
			p = Beyond
		}
		c := boltsum.OpenBucket(tx, termsBucket).Cursor()
		k, v := c.Seek(indexKey(index))
		switch {
		case k == nil:
			k, v = c.Last()
		case binary.BigEndian.Uint64(k) > index:
			if k, v = c.Prev(); k == nil {
				p = Before
				k, v = c.First()
			}
		}
		if k == nil {
			return nil // there was never an entry
		}
		at, err := decodeSpan(k, v)
		t = Term{at.term, at.began}
		return err
	})
	return t, p, err
}
