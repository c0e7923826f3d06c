package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"

	"pstorage/blockstore/files"
)

// maxFileSize is the greatest length that writers give a file: a little more than a chunk.
const maxFileSize = chunkSize + 64<<10

// fileWriter is a program that has a file open for writing, twice. It knows what the file must
// contain, and enters its changes and commits into the model.
type fileWriter struct {
	m           *mount
	name        string
	id          files.ID
	descriptors [2]files.File
	informed    [2]bool // a Sync has failed, after which a success promises nothing

	content    []byte
	committed  []byte    // at the last commit, or when it was opened
	opened     *fileRead // nil after the first commit
	lastChange int64
	uncertain  bool // a change has failed, so content may be wrong
}

// openWriter opens a file as a mount does for a writer, and reads it.
func (m *mount) openWriter(id files.ID) (*fileWriter, error) {
	w := &fileWriter{m: m, id: id, name: m.newUser("writer", id)}
	begin := m.s.fileModel.tick()
	var err error
	for i := range w.descriptors {
		if w.descriptors[i], err = m.Open(context.Background(), id); err != nil {
			return nil, errors.Join(err, w.close())
		}
	}
	if err = w.descriptors[0].WriteAt(context.Background(), nil, 0); err == nil {
		w.opened, err = m.readFile(w.name, id, w.descriptors[0], begin)
	}
	if err != nil {
		return nil, errors.Join(err, w.close())
	}
	w.committed, w.content = w.opened.content, slices.Clone(w.opened.content)
	return w, nil
}

// change enters a change into the model, and makes it.
func (w *fileWriter) change(what string, c fileChange, do func(files.File) error) error {
	s := w.m.s
	c.begin = s.fileModel.tick()
	w.lastChange = c.begin
	s.fileModel.update(w.id, func(h *fileHistory) { h.changes = append(h.changes, c) })
	err := do(w.descriptors[0])
	s.trace.logf(w.m.host.name, "%s: %s %+v: %v", w.name, what, c, err)
	if err != nil {
		w.uncertain = true
		return err
	}
	s.count(what)
	w.content = append(w.content, make([]byte, max(c.length-len(w.content), 0))...)[:c.length]
	for at := c.from; at < min(c.to, c.length); at++ {
		w.content[at] = c.value
	}
	return nil
}

func (w *fileWriter) write(offset, length int, value byte) error {
	c := fileChange{from: offset, to: offset + length, value: value, length: max(len(w.content), offset+length)}
	return w.change("write", c, func(f files.File) error {
		return f.WriteAt(context.Background(), bytes.Repeat([]byte{value}, length), int64(offset))
	})
}

// append always adds the same bytes, so that equal content proves nothing.
func (w *fileWriter) append(length int) error {
	end := len(w.content)
	return w.change("append", fileChange{from: end, to: end + length, value: 'a', length: end + length}, func(f files.File) error {
		at, err := f.Append(context.Background(), bytes.Repeat([]byte{'a'}, length))
		if err == nil && at != int64(end) {
			w.m.s.wrong("%s appended at %d, and the file had %d bytes", w.name, at, end)
		}
		return err
	})
}

func (w *fileWriter) truncate(size int) error {
	return w.change("truncate", fileChange{from: size, to: math.MaxInt32, length: size}, func(f files.File) error {
		return f.Truncate(context.Background(), int64(size))
	})
}

func (w *fileWriter) punch(offset, length int) error {
	return w.change("punch", fileChange{from: offset, to: offset + length, length: len(w.content)}, func(f files.File) error {
		return f.Punch(context.Background(), int64(offset), int64(length))
	})
}

// step does a random operation on a file that is to stay shorter than limit.
func (w *fileWriter) step(r *rand.Rand, limit int) error {
	length := 1 + r.IntN(min(limit/4, 20_000))
	offset := r.IntN(limit - length)
	if r.IntN(2) == 0 {
		offset, length = offset&^511, (length+511)&^511
	}
	switch n := r.IntN(12); {
	case n < 3:
		return w.write(offset, length, byte(1+r.IntN(255)))
	case n < 6 && len(w.content)+length < limit:
		return w.append(length)
	case n < 7:
		return w.truncate(offset)
	case n < 8:
		return w.punch(offset, length)
	case n < 9:
		return w.compare()
	case n < 10:
		return w.descriptors[0].Commit(context.Background()) // as when a child process exits
	}
	return w.sync(r.IntN(2))
}

// compare checks that the writer reads what it has written.
func (w *fileWriter) compare() error {
	have, err := readWhole(w.descriptors[1])
	if err == nil && !bytes.Equal(have, w.content) {
		w.m.s.wrong("%s reads %d bytes that differ from the %d that it has written", w.name, len(have), len(w.content))
	}
	return err
}

func (w *fileWriter) sync(descriptor int) error {
	err := w.descriptors[descriptor].Sync(context.Background())
	w.acknowledged("sync", descriptor, err)
	w.informed[descriptor] = w.informed[descriptor] || err != nil
	return err
}

// acknowledged enters a commit into the model, if a descriptor's result promises one.
func (w *fileWriter) acknowledged(what string, descriptor int, err error) {
	s := w.m.s
	s.trace.logf(w.m.host.name, "%s: %s of descriptor %d: %v", w.name, what, descriptor, err)
	if err != nil || w.uncertain || w.informed[descriptor] || bytes.Equal(w.content, w.committed) {
		return
	}
	s.count("commit")
	w.committed = slices.Clone(w.content)
	c := fileCommit{writer: w.name, lastChange: w.lastChange, acknowledged: s.fileModel.tick(), content: w.committed, opened: w.opened}
	w.opened = nil
	s.fileModel.update(w.id, func(h *fileHistory) { h.commits = append(h.commits, c) })
}

func (w *fileWriter) close() (all error) {
	for i, f := range w.descriptors {
		if f != nil {
			err := f.Close()
			w.acknowledged("close", i, err)
			all = errors.Join(all, err)
		}
	}
	return all
}

func readWhole(f files.File) ([]byte, error) {
	data := make([]byte, maxFileSize+512)
	n, err := f.ReadAt(context.Background(), data, 0)
	return slices.Clone(data[:n]), err
}

// readFile reads a whole file, which must be no older than the moment begin.
func (m *mount) readFile(reader string, id files.ID, f files.File, begin int64) (*fileRead, error) {
	content, err := readWhole(f)
	m.s.trace.logf(m.host.name, "%s: read %d bytes: %v", reader, len(content), err)
	if err != nil {
		return nil, err
	}
	m.s.count("read")
	r := fileRead{reader: reader, begin: begin, end: m.s.fileModel.tick(), content: content}
	m.s.fileModel.update(id, func(h *fileHistory) { h.reads = append(h.reads, r) })
	return &r, nil
}

// newUser returns a name for a program that opens a file.
func (m *mount) newUser(kind string, id files.ID) string {
	return fmt.Sprintf("%s %d of file %d", kind, m.s.next(&m.s.userNumber), id)
}
