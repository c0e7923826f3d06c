package cache

import (
	"errors"
	"hash/crc32"
	"maps"
	"slices"

	"pstorage/cs/disk"
)

const (
	allBlocks = ^blocks(0)
	// indexBuffer is how many bytes of the index are read or written at a time.
	indexBuffer = 1 << 20
)

// Reasons why a cache starts empty.
var (
	errUnclean = errors.New("it was not closed cleanly")
	errChanged = errors.New("its size or checksum setting has changed")
	errDamaged = errors.New("its index is corrupt")
)

// header returns the header of the cache while it is in use.
func (c *Cache) header() header {
	h := header{Slots: c.index.size(), BootHand: c.index.boot.hand, MainHand: c.index.main.hand}
	if c.index.sums != nil {
		h.Flags = flagChecksums
	}
	return h
}

// save writes the index, and then marks the file as clean. The SSD has no other work any more.
func (c *Cache) save() error {
	c.mu.Lock()
	h, kept, broken := c.header(), c.detached(), c.broken
	c.mu.Unlock()
	if broken {
		return nil
	}
	w := &indexWriter{file: c.file, at: indexAt(h.Slots), buffer: disk.Buffer(indexBuffer)[:0]}
	volumes := make(map[uint64]uint32, len(kept)) // their places in the index, by generation
	record := make([]byte, 0, entrySize+sumsSize)
	for i, g := range kept {
		volumes[g.number] = uint32(i)
		w.write(appendVolume(record, &g))
	}
	for place := range h.Slots { // no lock is needed: only slots of attached volumes still change
		s := &c.index.slots[place]
		if volume, ok := volumes[s.generation]; ok && s.valid != 0 {
			w.write(appendEntry(record, entry{place, volume, s.unit, s.valid}, c.index.sumsOf(piece{place, allBlocks})))
			h.Entries++
		}
	}
	if w.flush(); w.err != nil {
		return w.err
	}
	if err := c.file.Sync(); err != nil {
		return err
	}
	h.Flags, h.Volumes, h.IndexSum = h.Flags|flagClean, uint32(len(kept)), w.sum
	return writeHeader(c.file, h)
}

// detached ends the generations that were detached clean, so that nothing changes their slots any
// more, and returns them, the oldest first. mu is held.
func (c *Cache) detached() (kept []generation) {
	for _, number := range slices.Sorted(maps.Keys(c.index.generations)) {
		if g := c.index.generations[number]; g.holder == nil {
			kept = append(kept, *g)
			c.end(g)
		}
	}
	return kept
}

// restore reads the index of a file that had the header h. After an error the cache must not be
// used.
func (c *Cache) restore(h header) error {
	x := &c.index
	switch {
	case h.Slots == 0: // the file is new
		return nil
	case h.Flags&flagClean == 0:
		return errUnclean
	case h.Slots != x.size() || h.Flags != c.header().Flags|flagClean:
		return errChanged
	case h.Volumes > h.Slots || h.Entries > h.Slots || h.BootHand >= x.boot.size || h.MainHand >= x.main.size:
		return errDamaged
	}
	if size, err := c.file.Size(); err != nil || size != fileSize(h.Slots) {
		return errors.Join(errDamaged, err)
	}
	x.boot.hand, x.main.hand = h.BootHand, h.MainHand
	r := &indexReader{file: c.file, at: indexAt(h.Slots), end: fileSize(h.Slots), buffer: disk.Buffer(indexBuffer)}
	volumes, err := c.restoreVolumes(r, h.Volumes)
	if err == nil {
		err = c.restoreEntries(r, h.Entries, volumes)
	}
	if err == nil && r.sum != h.IndexSum {
		err = errDamaged
	}
	for _, g := range volumes {
		if g.slots == 0 {
			c.end(g)
		}
	}
	return err
}

func (c *Cache) restoreVolumes(r *indexReader, n uint32) (volumes []*generation, err error) {
	record := make([]byte, volumeSize)
	for range n {
		if err := r.read(record); err != nil {
			return nil, err
		}
		id, lease := decodeVolume(record)
		if c.volumes[id] != nil {
			return nil, errDamaged
		}
		g := c.newGeneration(id)
		g.lease, volumes = lease, append(volumes, g)
	}
	return volumes, nil
}

func (c *Cache) restoreEntries(r *indexReader, n uint32, volumes []*generation) error {
	x := &c.index
	record := make([]byte, entrySize+4*len(x.sumsOf(piece{0, allBlocks})))
	for range n {
		if err := r.read(record); err != nil {
			return err
		}
		e := decodeEntry(record)
		if e.place >= x.size() || x.slots[e.place].generation != 0 || e.volume >= uint32(len(volumes)) {
			return errDamaged
		}
		if _, twice := x.places[key{volumes[e.volume].number, e.unit}]; twice {
			return errDamaged
		}
		x.assign(e.place, volumes[e.volume], e.unit)
		x.slots[e.place].valid = e.valid
		decodeSums(record, x.sumsOf(piece{e.place, allBlocks}))
	}
	return nil
}

// indexWriter writes records of any length through an aligned buffer, and sums them up. After an
// error it writes nothing more.
type indexWriter struct {
	file   File
	at     int64
	buffer []byte
	sum    uint32
	err    error
}

func (w *indexWriter) write(record []byte) {
	w.sum = crc32.Update(w.sum, castagnoli, record)
	n := min(len(record), cap(w.buffer)-len(w.buffer))
	if w.buffer = append(w.buffer, record[:n]...); n < len(record) {
		w.flush()
		w.buffer = append(w.buffer, record[n:]...)
	}
}

// flush writes the buffer, filled up to a whole block.
func (w *indexWriter) flush() {
	whole := w.buffer[:wholeBlocks(int64(len(w.buffer)))]
	clear(whole[len(w.buffer):])
	if w.err == nil && len(whole) > 0 {
		_, w.err = w.file.WriteAt(whole, w.at)
	}
	w.at, w.buffer = w.at+int64(len(whole)), w.buffer[:0]
}

// indexReader reads what an indexWriter has written.
type indexReader struct {
	file         File
	at, end      int64
	buffer, rest []byte
	sum          uint32
}

// read fills a record. The caller stays within the room that the file has for an index.
func (r *indexReader) read(record []byte) error {
	n := copy(record, r.rest)
	if r.rest = r.rest[n:]; n < len(record) {
		r.rest = r.buffer[:min(int64(len(r.buffer)), r.end-r.at)]
		if _, err := r.file.ReadAt(r.rest, r.at); err != nil {
			return err
		}
		r.at += int64(len(r.rest))
		r.rest = r.rest[copy(record[n:], r.rest):]
	}
	r.sum = crc32.Update(r.sum, castagnoli, record)
	return nil
}
