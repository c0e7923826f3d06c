package mount

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"pstorage/blockstore/block"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/mounts"
	"pstorage/itest/harness/nbd"
)

const (
	pieceBytes = 1 << 20
	// longestRead is the longest file whose holes are compared as well. fsstress makes files of
	// gigabytes that have little else.
	longestRead = 16 << 20
)

// fileSums describes a file as NBD is to show it: with zeros up to a whole sector.
type fileSums struct {
	name   string
	size   int64
	pieces map[int64][sha256.Size]byte // by offset
}

// compareOverNBD compares all files below a folder of a mount with the volumes of the same names,
// and returns their number.
func compareOverNBD(c *cluster.Cluster, host *mounts.Host, folder string) (int, error) {
	var all []fileSums
	err := fs.WalkDir(os.DirFS(host.File("")), folder, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		sums := fileSums{name: name, pieces: map[int64][sha256.Size]byte{}}
		if err = sums.read(host.File(name)); sums.size > 0 {
			all = append(all, sums)
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	for _, sums := range all {
		if err := sums.compare(c.NBD(sums.name)); err != nil {
			return 0, fmt.Errorf("%s over NBD: %w", sums.name, err)
		}
	}
	return len(all), nil
}

func (s *fileSums) read(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	size, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	s.size = (size + block.SectorSize - 1) / block.SectorSize * block.SectorSize
	for at := int64(0); at < size; at += pieceBytes {
		if size > longestRead {
			if at, err = file.Seek(at, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) {
				return nil
			} else if err != nil {
				return err
			}
		}
		piece := s.piece(at)
		if _, err := file.ReadAt(piece, at); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		s.pieces[at] = sha256.Sum256(piece)
	}
	return nil
}

func (s *fileSums) piece(at int64) []byte { return make([]byte, min(pieceBytes, s.size-at)) }

func (s *fileSums) compare(uri string) error {
	volume, err := nbd.Connect(uri)
	if err != nil {
		return err
	}
	defer volume.Close()
	if volume.Size != s.size {
		return fmt.Errorf("%d bytes, and %d in the mount", volume.Size, s.size)
	}
	for at, sum := range s.pieces {
		piece := s.piece(at)
		if err := volume.Read(piece, at); err != nil {
			return err
		}
		if sha256.Sum256(piece) != sum {
			return fmt.Errorf("other data than in the mount, in the megabyte at %d", at)
		}
	}
	return nil
}
