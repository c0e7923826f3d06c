package store

import (
	"testing"

	"pstorage/cs/disk"
	"pstorage/cs/storeapi"
)

// fullExt4 behaves like a file on a full ext4 that has space only below an offset. A direct write
// overwrites that part and fails without a count. A cached write that reaches further stores
// nothing.
type fullExt4 struct {
	disk.File
	end int64
}

func (f fullExt4) WriteDirect(bufs [][]byte, off int64) (bool, error) {
	for _, p := range bufs {
		if _, err := f.File.WriteAt(p[:min(int64(len(p)), max(0, f.end-off))], off); err != nil {
			return false, err
		}
		off += int64(len(p))
	}
	return false, disk.ErrIncomplete
}

func (f fullExt4) WriteAt(p []byte, off int64) (int, error) {
	if off+int64(len(p)) > f.end {
		return 0, disk.ErrNoSpace
	}
	return f.File.WriteAt(p, off)
}

func TestBlocksThatADirectWriteOverwroteBeforeTheDiskWasFullGetTheirChecksums(t *testing.T) {
	const had = 33
	data := pattern(2, 2*disk.MinDirect)
	for name, write := range map[string]func(*Store) error{
		"one write": func(s *Store) error { return write(s, idA, access, 0, data) },
		"a batch":   func(s *Store) error { return writeAsBatch(s, idA, access, 0, data) },
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := memStore(t, idA)
			must(t, s.Write(idA, access, 0, pattern(1, had*bs), sumsOf(idA, 0, pattern(1, had*bs)), true))
			l := s.lookup(idA).top()
			l.f = fullExt4{l.f, l.offset(had)}
			wantErr(t, write(s), storeapi.ErrNoSpace)
			wantBytes(t, s, idA, access, 0, data[:had*bs])
		})
	}
}
