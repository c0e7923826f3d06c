package drive

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// directFile is a disk that is open with O_DIRECT.
type directFile struct{ *os.File }

func (d Disk) openDirect(mode int) (directFile, error) {
	file, err := os.OpenFile(d.Path(), mode|unix.O_DIRECT, 0)
	return directFile{file}, err
}

// transfer reads or writes through the aligned memory that O_DIRECT needs.
func transfer(data []byte, at int64, readOrWrite func([]byte, int64) (int, error)) error {
	aligned, err := unix.Mmap(-1, 0, len(data), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_SHARED)
	if err != nil {
		return err
	}
	copy(aligned, data)
	_, err = readOrWrite(aligned, at)
	copy(data, aligned)
	return errors.Join(err, unix.Munmap(aligned))
}

func (f directFile) read(at int64) (mark, error) {
	data := make([]byte, block)
	err := transfer(data, at, f.ReadAt)
	return decodeMark(data), err
}

func (f directFile) write(at int64, m mark) error { return transfer(m.encode(), at, f.WriteAt) }

// marks is what a claim knows of its disk's reservation.
type marks struct {
	seen sighting
	fit  bool // the disk has a GPT that leaves their blocks unused

	file        directFile
	reservation *reservation // nil: the claim has none
}

// sight must precede each inspection.
func (m *marks) sight(d Disk) error {
	file, err := d.openDirect(os.O_RDONLY)
	if err != nil {
		return err
	}
	defer file.Close()
	area := make([]byte, tableArea)
	err = transfer(area, 0, file.ReadAt)
	m.seen, m.fit = sighting{decodeMark(area[holderAt:]), time.Now()}, leavesMarksUnused(area)
	return err
}

// leavesMarksUnused examines the first tableArea bytes of a disk.
func leavesMarksUnused(area []byte) bool {
	for data := range slices.Chunk(area[contenderAt:], block) {
		if !isErased(data) && decodeMark(data) == (mark{}) {
			return false
		}
	}
	for _, logical := range []uint64{sector, block} {
		if header := area[logical:]; bytes.HasPrefix(header, []byte(gptSignature)) {
			word := func(at int) uint64 { return uint64(binary.LittleEndian.Uint32(header[at:])) }
			return word(72)*logical+word(80)*word(84) <= contenderAt // the end of the entries
		}
	}
	return false
}

// reserve keeps other hosts away until Release, and fails if one has come first. Once the disk is
// reserved, it confirms that. It overwrites the blocks of the marks, whatever they contain.
func (c *Claim) reserve(ctx context.Context) (err error) {
	if r := c.marks.reservation; r != nil {
		err = r.renew()
	} else {
		err = c.marks.take(ctx, c.Disk, c.lock)
	}
	if errors.Is(err, errContended) {
		return c.inUse(err.Error())
	} else if err != nil {
		return fmt.Errorf("cannot reserve %s: %w", c.Disk.Path(), err)
	}
	return nil
}

// reserveIfOurs is reserve for a disk that keeps its data. Only a layout that Prepare has written
// is known to have no other use for the blocks.
func (c *Claim) reserveIfOurs(ctx context.Context) error {
	ours := c.marks.fit && slices.ContainsFunc(c.Content.Volumes, Volume.namedByPrepare) &&
		!slices.ContainsFunc(c.Content.Volumes, func(v Volume) bool { return v.Start < tableArea })
	if !ours && c.marks.reservation == nil {
		return nil
	}
	return c.reserve(ctx)
}

func (m *marks) take(ctx context.Context, d Disk, lock *os.File) (err error) {
	var node unix.Stat_t
	if err := unix.Fstat(int(lock.Fd()), &node); err != nil {
		return err
	}
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return err
	}
	if m.file, err = d.openDirect(os.O_RDWR); err != nil {
		return err
	}
	locker := fmt.Sprintf("%s:%x:%x", bytes.TrimSpace(boot), node.Dev, node.Ino)
	if m.reservation, err = reserve(ctx, m.file, locker, m.seen); err != nil {
		m.file.Close() // the writes were direct
	}
	return err
}

func (m *marks) release() {
	if m.reservation != nil {
		m.reservation.release()
		m.file.Close() // the writes were direct
		m.reservation = nil
	}
}
