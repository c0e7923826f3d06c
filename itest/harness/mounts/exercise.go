package mounts

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"

	"golang.org/x/sys/unix"
)

// Exercise does the same with two files, chosen at random: one of the file system under test, and
// one of a file system that is known to work. It fails at the first difference. All lengths and
// offsets occur, up to limit bytes. The files need not exist.
func Exercise(seed uint64, tested, known string, limit int64, steps int) (err error) {
	e := exercise{random: rand.New(rand.NewPCG(seed, 0)), limit: limit}
	for i, path := range []string{tested, known} {
		if e.files[i], err = os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, e.files[i].Close()) }()
	}
	for step := range steps {
		if err := e.step(); err != nil {
			return fmt.Errorf("seed %d, step %d: %w", seed, step, err)
		}
	}
	return e.compare(0, int(limit))
}

type exercise struct {
	random *rand.Rand
	files  [2]*os.File // the one under test first
	limit  int64
}

// step does one thing.
func (e *exercise) step() error {
	offset := e.random.Int64N(e.limit)
	length := 1 + e.random.Int64N(min(e.limit-offset, 1<<(4+e.random.IntN(14))))
	if e.random.IntN(3) == 0 {
		offset, length = offset&^4095, (length+4095)&^4095
	}
	switch e.random.IntN(16) {
	case 0:
		return e.both(func(f *os.File) error { return f.Truncate(offset) })
	case 1:
		return e.both(func(f *os.File) error {
			return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, length)
		})
	case 2: // not every file system that is known to work can do this
		_, err := e.files[1].WriteAt(make([]byte, length), offset)
		return errors.Join(err, unix.Fallocate(int(e.files[0].Fd()), unix.FALLOC_FL_ZERO_RANGE, offset, length))
	case 3:
		return e.both(func(f *os.File) error { return f.Sync() })
	case 4:
		return e.reopen()
	case 5, 6, 7, 8, 9:
		return e.compare(offset, int(length))
	}
	data := make([]byte, length)
	for i := range data {
		data[i] = byte(e.random.Uint32())
	}
	return e.both(func(f *os.File) error {
		_, err := f.WriteAt(data, offset)
		return err
	})
}

func (e *exercise) both(do func(*os.File) error) error {
	for _, f := range e.files {
		if err := do(f); err != nil {
			return err
		}
	}
	return nil
}

// reopen closes the files and opens them again.
func (e *exercise) reopen() error {
	for i, f := range e.files {
		if err := f.Close(); err != nil {
			return err
		}
		var err error
		if e.files[i], err = os.OpenFile(f.Name(), os.O_RDWR, 0); err != nil {
			return err
		}
	}
	return nil
}

// compare compares a part of the files, and their lengths.
func (e *exercise) compare(offset int64, length int) error {
	var parts [2][]byte
	var sizes [2]int64
	for i, f := range e.files {
		part := make([]byte, length)
		n, err := f.ReadAt(part, offset)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		info, err := f.Stat()
		if err != nil {
			return err
		}
		parts[i], sizes[i] = part[:n], info.Size()
	}
	if sizes[0] != sizes[1] {
		return fmt.Errorf("the file has %d bytes, and should have %d", sizes[0], sizes[1])
	}
	if bytes.Equal(parts[0], parts[1]) {
		return nil
	}
	for i := range parts[1] {
		if i >= len(parts[0]) || parts[0][i] != parts[1][i] {
			return fmt.Errorf("the file differs at %d of %d bytes (%d bytes read from %d, and %d)", offset+int64(i), sizes[0], len(parts[0]), offset, len(parts[1]))
		}
	}
	return fmt.Errorf("%d bytes too many are read from %d of %d", len(parts[0])-len(parts[1]), offset, sizes[0])
}
