package image

import (
	"maps"
	"slices"
	"sync"

	"pstorage/blockstore/block"
)

// groupSize is how much of the file, from a multiple of it on, is written together when the table
// changes there: a block of a cluster's chunks.
const groupSize = 4096

// groupOf returns the group that has the entry of a cluster.
func groupOf(cluster int64) int64 { return (headerSize + entrySize*cluster) / groupSize }

// changes is what the table in memory has, and the one in the file has not.
type changes struct {
	groups []group
	freed  []int64 // places that the new table no longer names
}

// group is a part of the table as it is to be written.
type group struct {
	at    int64 // in the file
	bytes []byte
}

// table is the table of the top image while that may change.
type table struct {
	mu    sync.Mutex
	layer *layer
	dirty map[int64]struct{} // groups
	freed []int64
	// writing: changes were taken, and may not be in the file yet.
	writing bool
}

// settled reports whether the file has the entry of a cluster as it is, durably.
func (t *table) settled(cluster int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, dirty := t.dirty[groupOf(cluster)]
	return !dirty && !t.writing
}

// written says that the changes that were taken are durable.
func (t *table) written() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.writing = false
}

// set changes the place of a cluster; 0: it has none. The data at the new place must have been
// written. The caller has the cluster's stripe.
func (t *table) set(cluster, place int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if old, ok := t.layer.place(cluster); ok {
		t.freed = append(t.freed, old)
	}
	t.layer.table.set(cluster, uint32(place/t.layer.head.unit()))
	t.dirty[groupOf(cluster)] = struct{}{}
}

// take returns what has changed since it was last called.
func (t *table) take() changes {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := changes{freed: t.freed}
	for _, n := range slices.Sorted(maps.Keys(t.dirty)) {
		c.groups = append(c.groups, t.group(n))
	}
	t.dirty, t.freed, t.writing = map[int64]struct{}{}, nil, true
	return c
}

// group returns a group as the file is to have it: with the header, if that lies in it, and up to
// where data begin. While the image grows, the table may reach beyond where they began.
func (t *table) group(n int64) group {
	end := max(t.layer.head.DataStart, headerSize+entrySize*t.layer.table.count)
	from, to := n*groupSize, min((n+1)*groupSize, end)
	b := make([]byte, 0, to-from)
	if n == 0 {
		b = t.layer.head.encode()
	}
	first := (from + int64(len(b)) - headerSize) / entrySize
	last := min(t.layer.table.count, (to-headerSize)/entrySize)
	b = append(b, t.layer.table.encode(first, last)...)
	return group{from, append(b, make([]byte, to-from-int64(len(b)))...)}
}

// space gives out places for new clusters.
type space struct {
	mu      sync.Mutex
	file    File
	cluster int64
	end     int64 // of the last cluster in the file
	free    []int64
	limit   int64 // the table cannot name places from here on
}

// take returns the place of a cluster that reads as zeros.
func (s *space) take(by *block.Request) (int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.free); n > 0 {
		place := s.free[n-1]
		if err := fileFor(by, s.file).Zero(place, s.cluster); err != nil {
			return 0, err
		}
		s.free = s.free[:n-1]
		return place, nil
	}
	if s.end >= s.limit {
		return 0, ErrLimit
	}
	// Under the lock, since a later and shorter Truncate would cut off clusters.
	if err := s.file.Truncate(s.end + s.cluster); err != nil {
		return 0, err
	}
	s.end += s.cluster
	return s.end - s.cluster, nil
}

// give takes back places that nothing names, and frees their space.
func (s *space) give(places []int64) error {
	for _, place := range places {
		if err := s.file.Zero(place, s.cluster); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free = append(s.free, places...)
	return nil
}

// skip gives out no place before this one anymore.
func (s *space) skip(before int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free = slices.DeleteFunc(s.free, func(place int64) bool { return place < before })
	if s.end < before {
		s.end = before
	}
}

// trim cuts free clusters off the end of the file.
func (s *space) trim() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	slices.Sort(s.free)
	end := s.end
	for n := len(s.free); n > 0 && s.free[n-1] == end-s.cluster; n-- {
		end, s.free = s.free[n-1], s.free[:n-1]
	}
	if end == s.end {
		return nil
	}
	s.end = end
	return s.file.Truncate(end)
}

// putBack undoes take, for changes that could not be written.
func (t *table) putBack(c changes) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, g := range c.groups {
		t.dirty[g.at/groupSize] = struct{}{}
	}
	t.freed, t.writing = append(c.freed, t.freed...), false
}
