package flushcheck

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/google/uuid"
	"golang.org/x/sys/unix"
)

// Part of the format.
const (
	blockSize  = 4096
	headerSize = 32
	sumAt      = blockSize - 4
	ringBlocks = 1024
	stride     = 389 // odd, so that 1024 blocks in a row take all places
	filePrefix = "pstorage-hwflush-check."
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ring is the file of one writer in one round.
type ring struct {
	round  uuid.UUID
	writer int
}

func (r ring) path(dir string) string { return filepath.Join(dir, fmt.Sprint(filePrefix, r.writer)) }

// place returns the offset of a block in the file.
func place(number int64) int64 { return number % ringBlocks * stride % ringBlocks * blockSize }

func (r ring) encode(block []byte, number int64) {
	copy(block, r.round[:])
	binary.LittleEndian.PutUint64(block[16:], uint64(r.writer))
	binary.LittleEndian.PutUint64(block[24:], uint64(number))
	rand.Read(block[headerSize:sumAt])
	binary.LittleEndian.PutUint32(block[sumAt:], crc32.Checksum(block[:sumAt], castagnoli))
}

// decode returns the number of a block, if it is whole and of this ring.
func (r ring) decode(block []byte) (number int64, whole bool) {
	number = int64(binary.LittleEndian.Uint64(block[24:]))
	return number, uuid.UUID(block[:16]) == r.round && binary.LittleEndian.Uint64(block[16:]) == uint64(r.writer) &&
		number >= 0 && number < 1<<62 && binary.LittleEndian.Uint32(block[sumAt:]) == crc32.Checksum(block[:sumAt], castagnoli)
}

// filled returns the content of the file when the round begins.
func (r ring) filled() []byte {
	content := make([]byte, ringBlocks*blockSize)
	for number := range int64(ringBlocks) {
		r.encode(content[place(number):][:blockSize], number)
	}
	return content
}

// create makes the file, durable except for its name.
func (r ring) create(dir string) (*os.File, error) {
	file, err := os.OpenFile(r.path(dir), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	_, err = file.Write(r.filled())
	if err = errors.Join(err, file.Sync()); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// finding is what a file has after a power cut.
type finding struct {
	Last int64 `json:"last"` // up to this block none is missing; -1: there is no whole block
	// Gap says that a block is missing although a later one is there. The later one was written
	// after the flush of the missing one.
	Gap bool `json:"gap,omitempty"`
}

// examine reads the file from the disk.
func (r ring) examine(dir string) (finding, error) {
	file, err := os.Open(r.path(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return finding{Last: -1}, nil
	}
	if err != nil {
		return finding{}, err
	}
	defer file.Close()
	_ = unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED) // after a restart nothing is cached in any case
	content, err := io.ReadAll(io.LimitReader(file, ringBlocks*blockSize))
	return r.find(content), err
}

// find judges the content of the file. The block after the newest one may have been in flight, and
// have torn the oldest one, whose place it takes.
func (r ring) find(content []byte) finding {
	there, newest := map[int64]bool{}, int64(-1)
	for at := 0; at+blockSize <= len(content); at += blockSize {
		if number, whole := r.decode(content[at:][:blockSize]); whole && place(number) == int64(at) {
			there[number], newest = true, max(newest, number)
		}
	}
	for number := max(0, newest-ringBlocks+2); number < newest; number++ {
		if !there[number] {
			return finding{Last: number - 1, Gap: true}
		}
	}
	return finding{Last: newest}
}

// removeRings removes the files of any round from a folder.
func removeRings(dir string) error {
	for writer := range MaxWriters {
		if err := os.Remove(ring{writer: writer}.path(dir)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
