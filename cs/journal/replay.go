package journal

import (
	"encoding/binary"
	"fmt"
	"math"
)

// scanStep is the size of the reads that look for records behind the end.
const scanStep = 256 << 10

// get reads bytes of the ring, and continues at its beginning when it reaches the end.
func (j *Journal) get(p []byte, off uint64) error {
	at := off % j.size
	if rest := j.size - at; uint64(len(p)) > rest {
		if _, err := j.f.ReadAt(p[:rest], ringOffset+int64(at)); err != nil {
			return err
		}
		p, at = p[rest:], 0
	}
	_, err := j.f.ReadAt(p, ringOffset+int64(at))
	return err
}

// Replay calls visit for every valid record of blocks, in order, and returns their number. The
// slices of a Record are valid only during the call.
func (j *Journal) Replay(visit func(*Record) error) (n uint64, err error) {
	entries := uint64(0)
	n, err = j.walk(func(r *Record) error {
		if r.isEntry() {
			entries++
			return nil
		}
		return visit(r)
	})
	return n - entries, err
}

// walk is Replay for all records.
func (j *Journal) walk(visit func(*Record) error) (n uint64, err error) {
	at, end := j.header.start, j.header.start.Off+uint64(j.capacity())
	buf := j.Buffer()
	for at.Off < end {
		r, err := j.record(at, end, buf)
		if err != nil {
			return n, fmt.Errorf("write journal in %s: %w", j.dir, err)
		}
		if r == nil {
			break
		}
		if err := visit(r); err != nil {
			return n, err
		}
		n++
		at = r.Next()
	}
	if err := j.checkEnd(at, end); err != nil {
		return n, fmt.Errorf("write journal in %s: %w", j.dir, err)
	}
	return n, nil
}

// Scan calls visit, in order, for the records of blocks that are in the file and not freed yet.
// These include all durable ones. No Free may run meanwhile. The slices of a Record are valid only
// during the call.
func (j *Journal) Scan(visit func(*Record)) error {
	j.syncing.Lock()
	at := j.header.start
	j.syncing.Unlock()
	written, buf := j.written.Load(), j.Buffer()
	for at.Seq < written {
		r, err := j.Read(at, buf)
		if err != nil {
			return err
		}
		if at = r.Next(); !r.isEntry() {
			visit(r)
		}
	}
	return nil
}

// Next returns the position of the record after this one.
func (r *Record) Next() Position { return Position{r.At + uint64(r.length()), r.Seq + 1} }

// Buffer returns a buffer for Read, large enough for any record.
func (j *Journal) Buffer() []byte {
	return make([]byte, min(shape{maxBlocks, true}.length(), int(j.size)))
}

// Read reads a record again that Replay has shown. buf is a Buffer.
func (j *Journal) Read(at Position, buf []byte) (*Record, error) {
	r, err := j.record(at, at.Off+j.size, buf)
	if err == nil && r == nil {
		err = fmt.Errorf("%w: record %d is no longer readable", ErrDamaged, at.Seq)
	}
	if err != nil {
		return nil, fmt.Errorf("write journal in %s: %w", j.dir, err)
	}
	return r, nil
}

// Replayed durably drops the records below a position, so that the next Replay does not show them.
// It may only be called before Begin, also from Replay's visit function.
func (j *Journal) Replayed(to Position) error {
	j.syncing.Lock()
	defer j.syncing.Unlock()
	return j.setStart(to)
}

// record reads the record at a position into buf. It returns nil if there is none, or an incomplete
// one.
func (j *Journal) record(at Position, end uint64, buf []byte) (*Record, error) {
	if err := j.get(buf[:unit], at.Off); err != nil {
		return nil, err
	}
	r, s, err := decodeFixed(buf)
	if err != nil || r.Seq != at.Seq {
		return nil, nil
	}
	head, length := s.head(), s.length()
	if at.Off+uint64(length) > end {
		return nil, nil
	}
	if err := j.get(buf[unit:length], at.Off+unit); err != nil {
		return nil, err
	}
	if r, err = decodeHead(buf[:head], j.seed); err != nil {
		return nil, nil
	}
	r.At, r.Data = at.Off, buf[head:length]
	if torn := r.tags != nil && !j.Wrote(&r, r.Data); torn || !r.verify() {
		return nil, nil
	}
	return &r, nil
}

const (
	// extentStep is the precision of Extent.
	extentStep = 4 << 20
	// probeSpan is how far Extent looks for a record. It is more than the largest record takes.
	probeSpan = 2 << 20
)

// Extent estimates how many bytes of records Replay will read. The records of the present run lie
// together, so it finds their end by a binary search.
func (j *Journal) Extent() (int64, error) {
	from := j.header.start.Off
	end := from + uint64(j.capacity())
	for to := end; to-from > extentStep; {
		mid := (from + to) / 2 / unit * unit
		live, err := j.liveAt(mid, min(mid+probeSpan, end))
		switch {
		case err != nil:
			return 0, fmt.Errorf("write journal in %s: %w", j.dir, err)
		case live:
			from = mid
		default:
			to = mid
		}
	}
	return int64(from - j.header.start.Off), nil
}

// liveAt tells whether the first record between two places is one that Replay will show.
func (j *Journal) liveAt(from, to uint64) (bool, error) {
	buf := make([]byte, scanStep)
	for off := from; off < to; off += scanStep {
		part := buf[:min(scanStep, to-off)]
		if err := j.get(part, off); err != nil {
			return false, err
		}
		for i := 0; i < len(part); i += unit {
			r, s, err := decodeFixed(part[i:])
			if err != nil {
				continue
			}
			if head, err := j.headAt(off+uint64(i), s); err != nil || head != nil {
				return r.Seq > j.header.start.Seq && r.Seq>>runShift == j.header.start.Seq>>runShift, err
			}
		}
	}
	return false, nil
}

// Remnants returns the records, without their data, that the last Replay has found from the first
// incomplete one on. They may be a torn tail. But they may also have been durable and damaged
// later, if the crash came before the last sync was confirmed.
func (j *Journal) Remnants() []Record { return j.remnants }

// Torn reports whether the last Replay has found any trace of a record that it could not show.
func (j *Journal) Torn() bool { return j.debris || len(j.remnants) > 0 }

// isDebris reports whether the bytes at the end of the records have the next number, or are not the
// zeros with which the last page was padded.
func isDebris(p []byte, at Position) bool {
	padding := min(len(p), int((page-at.Off%page)%page))
	return binary.LittleEndian.Uint64(p[8:]) == at.Seq || !allZero(p[:padding])
}

// checkEnd looks for damage: the header, or a record of the same run behind the last whole one,
// says that the missing record was durable.
func (j *Journal) checkEnd(at Position, end uint64) error {
	j.remnants, j.debris = nil, len(j.unsyncedBetween(at.Seq, math.MaxUint64)) > 0 // EntryTorn
	if at.Seq < j.header.confirmed {
		return fmt.Errorf("%w: record %d was synced, but is missing", ErrDamaged, at.Seq)
	}
	buf := make([]byte, scanStep)
	for off := at.Off; off < end; off += scanStep {
		part := buf[:min(scanStep, end-off)]
		if err := j.get(part, off); err != nil {
			return err
		}
		if off == at.Off && isDebris(part, at) {
			j.debris = true
		}
		for i := 0; i < len(part); i += unit {
			r, s, err := decodeFixed(part[i:])
			if err != nil || r.Seq < at.Seq || r.Seq>>runShift != at.Seq>>runShift {
				continue
			}
			switch head, err := j.headAt(off+uint64(i), s); {
			case err != nil:
				return err
			case head == nil:
			case head.Synced > at.Seq && head.Seq > at.Seq:
				return fmt.Errorf("%w: record %d is present, but record %d is missing", ErrDamaged, r.Seq, at.Seq)
			default:
				j.remnants = append(j.remnants, *head)
			}
		}
	}
	return nil
}

// headAt returns the record at off without its data, or nil if there is no valid one. It ignores
// the padding.
func (j *Journal) headAt(off uint64, s shape) (*Record, error) {
	head := make([]byte, s.head())
	if err := j.get(head[:s.used()], off); err != nil {
		return nil, err
	}
	if r, err := decodeHead(head, j.seed); err == nil {
		return &r, nil
	}
	return nil, nil
}
