package position

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"sync"

	"pstorage/internal/smallfile"
)

const (
	magic    = "pstgpos1"
	slotSize = 52
	slotGap  = 4096 // so that no disk sector has parts of both
)

// ErrCorrupt: neither slot of a record can be read.
var ErrCorrupt = errors.New("the metadata position record is corrupt")

// Record keeps the highest position that a process has seen. It may be used from any goroutine.
type Record struct {
	mu     sync.Mutex
	file   *os.File
	turn   uint64
	now    Position
	synced Position
}

// Open opens the record at the path, or creates an empty one. If the record is damaged, Open
// returns an empty one with ErrCorrupt.
func Open(path string) (*Record, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("metadata position record: %w", err)
	}
	r := &Record{file: f}
	data, err := io.ReadAll(io.LimitReader(f, slotGap+slotSize))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), f.Close())
	}
	if len(data) == 0 {
		if err := errors.Join(f.Truncate(2*slotGap), f.Sync(), smallfile.SyncDir(filepath.Dir(path))); err != nil {
			return nil, errors.Join(fmt.Errorf("%s: %w", path, err), f.Close())
		}
		return r, nil
	}
	found, blank := r.take(data)
	if !found && !blank {
		return r, fmt.Errorf("%s: %w", path, ErrCorrupt)
	}
	return r, nil
}

// take reads both slots. It tells whether one is valid, or none was ever written.
func (r *Record) take(data []byte) (found, blank bool) {
	blank = true
	for _, at := range []int{0, slotGap} {
		if len(data) < at+slotSize {
			break
		}
		slot := data[at : at+slotSize]
		for _, b := range slot {
			blank = blank && b == 0
		}
		if turn, p, ok := decodeSlot(slot); ok && (!found || turn > r.turn) {
			r.turn, r.now, found = turn, p, true
		}
	}
	return found, blank
}

func encodeSlot(turn uint64, p Position) []byte {
	out := append(make([]byte, 0, slotSize), magic...)
	for _, n := range []uint64{turn, p.Generation, p.Term, uint64(p.Began), p.Index} {
		out = binary.LittleEndian.AppendUint64(out, n)
	}
	return binary.LittleEndian.AppendUint32(out, crc32.Checksum(out, castagnoli))
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func decodeSlot(b []byte) (turn uint64, p Position, ok bool) {
	body := b[:slotSize-4]
	if string(body[:len(magic)]) != magic || crc32.Checksum(body, castagnoli) != binary.LittleEndian.Uint32(b[slotSize-4:]) {
		return 0, Position{}, false
	}
	n := func(i int) uint64 { return binary.LittleEndian.Uint64(body[len(magic)+8*i:]) }
	return n(0), Position{Generation: n(1), Term: n(2), Began: int64(n(3)), Index: n(4)}, true
}

// Get returns the stored position.
func (r *Record) Get() Position {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.now
}

// Raise stores a position if it is later than the stored one.
func (r *Record) Raise(p Position) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !p.After(r.now) {
		return nil
	}
	return r.write(p)
}

// Replace stores a position in any case: the stored one belongs to a history that does not count
// any more.
func (r *Record) Replace(p Position) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p == r.now {
		return nil
	}
	return r.write(p)
}

func (r *Record) write(p Position) error {
	turn := r.turn + 1
	if _, err := r.file.WriteAt(encodeSlot(turn, p), int64(turn%2)*slotGap); err != nil {
		return fmt.Errorf("metadata position record: %w", err)
	}
	r.turn, r.now = turn, p
	return nil
}

// Sync makes the stored position durable.
func (r *Record) Sync() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.now == r.synced {
		return nil
	}
	if err := r.file.Sync(); err != nil {
		return fmt.Errorf("metadata position record: %w", err)
	}
	r.synced = r.now
	return nil
}

// Close makes the position durable and closes the file.
func (r *Record) Close() error { return errors.Join(r.Sync(), r.file.Close()) }
