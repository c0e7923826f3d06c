package sim

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"

	"pstorage/blockstore/files"
)

// fileModel records what the mounts were told about their files, and checks it after the run.
//
// A commit is a Sync or Close that has succeeded. The commits of a file must form one chain, in
// which each writer begins with the content of the commit before, and no writer continues after
// another has committed (R18). A change that no commit covers may or may not have happened, byte by
// byte.
type fileModel struct {
	mu    sync.Mutex
	clock int64
	files map[files.ID]*fileHistory
}

type fileHistory struct {
	changes []fileChange
	commits []fileCommit
	reads   []fileRead
	// mayBeGone: its removal was requested. gone: that was acknowledged.
	mayBeGone, gone bool
}

// fileChange sets the bytes from one offset to another to a value, and leaves the file with a
// length.
type fileChange struct {
	begin            int64
	from, to, length int
	value            byte
}

type fileCommit struct {
	writer       string
	lastChange   int64 // when the last change that it covers began; this orders the commits
	acknowledged int64
	content      []byte
	opened       *fileRead // what the writer found, if this is its first commit
}

// fileRead is a read of the whole file.
type fileRead struct {
	reader     string
	begin, end int64
	content    []byte
}

// tick returns the next moment.
func (m *fileModel) tick() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.clock++
	return m.clock
}

// update changes the history of a file, which begins as an empty one.
func (m *fileModel) update(id files.ID, change func(*fileHistory)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.files == nil {
		m.files = map[files.ID]*fileHistory{}
	}
	if m.files[id] == nil {
		m.files[id] = &fileHistory{commits: []fileCommit{{writer: "its creation"}}}
	}
	change(m.files[id])
}

func (m *fileModel) has(id files.ID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.files[id] != nil
}

func (m *fileModel) ids() []files.ID {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.files))
}

// check returns the broken promises.
func (m *fileModel) check() (wrong []string) {
	for _, id := range m.ids() {
		for _, text := range m.files[id].check() {
			wrong = append(wrong, fmt.Sprintf("file %d: %s", id, text))
		}
	}
	return wrong
}

func (h *fileHistory) check() (wrong []string) {
	slices.SortStableFunc(h.commits, func(a, b fileCommit) int { return cmp.Compare(a.lastChange, b.lastChange) })
	for i, c := range h.commits[1:] {
		before := h.commits[i]
		if c.opened == nil && c.writer != before.writer {
			wrong = append(wrong, fmt.Sprintf("%s continued to write after the commit of %s", c.writer, before.writer))
		} else if c.opened != nil {
			if err := h.explain(*c.opened, before); err != nil {
				wrong = append(wrong, fmt.Sprintf("%s has overwritten a commit: %v", c.writer, err))
			}
		}
	}
	for _, r := range h.reads {
		base := h.commits[0]
		for _, c := range h.commits {
			if c.acknowledged < r.begin {
				base = c
			}
		}
		if err := h.explain(r, base); err != nil {
			wrong = append(wrong, err.Error())
		}
	}
	return wrong
}

// explain fails unless a read can result from a commit and some of the changes after it.
func (h *fileHistory) explain(r fileRead, base fileCommit) error {
	var later []fileChange
	for _, c := range h.changes {
		if c.begin > base.lastChange && c.begin < r.end {
			later = append(later, c)
		}
	}
	if len(r.content) != len(base.content) && !slices.ContainsFunc(later, func(c fileChange) bool { return c.length == len(r.content) }) {
		return fmt.Errorf("%s read %d bytes, but %s committed %d; changes since: %+v", r.reader, len(r.content), base.writer, len(base.content), later)
	}
	if bytes.Equal(r.content, base.content) {
		return nil
	}
	for at, have := range r.content {
		want := byte(0)
		if at < len(base.content) {
			want = base.content[at]
		}
		if have != want && !slices.ContainsFunc(later, func(c fileChange) bool { return c.from <= at && at < c.to && c.value == have }) {
			return fmt.Errorf("%s read %d at offset %d, but %s committed %d; changes since: %+v", r.reader, have, at, base.writer, want, later)
		}
	}
	return nil
}
