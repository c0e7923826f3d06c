package fsm

import (
	"cmp"
	"math"
	"slices"

	"pstorage/meta/fsm/fsmpb"
)

// maxVisited bounds the records that one page of a search visits, and so its latency.
const maxVisited = 20_000

// Search describes one page of a search by labels.
type Search struct {
	Path      string // of a directory, or of a single volume
	Recursive bool
	Selector  Selector
	Limit     int // at least 1
}

// SearchVolumes returns the volumes that match, in the order of List, starting after a path. If
// next is not empty, the search continues after that path, even if this page is not full.
func (v *View) SearchVolumes(s Search, after string) (files []*File, next string, err error) {
	directory, n, err := v.find(s.Path)
	if err != nil {
		return nil, "", err
	}
	if !n.Directory {
		if after == "" && s.Selector.Matches(n.Labels) {
			files = append(files, v.file(directory, n))
		}
		return files, "", v.err
	}
	position, err := v.positionOf(directory, after)
	if err != nil {
		return nil, "", err
	}
	v.cacheDirectories()
	mayMatch, visited := s.Selector.prefilter(), 0
	v.walkRecords(directory, s.Recursive, position, func(id uint64, record []byte) bool {
		if mayMatch(record) {
			if n := v.node(id); n != nil && s.Selector.Matches(n.Labels) {
				if len(files) == s.Limit {
					next = files[len(files)-1].Path
					return false
				}
				files = append(files, v.file(id, n))
			}
		}
		if visited++; visited == maxVisited {
			next = v.pathOf(id)
		}
		return next == ""
	})
	return files, next, v.err
}

// SnapshotPosition is a place in the list of all snapshots. Volumes are in the order of List, and
// the snapshots of each are ordered by file and layer, which is the order of their creation.
// Snapshots that have outlived their volumes come last, also by file and layer, at keptPath.
type SnapshotPosition struct {
	Path  string
	File  uint64
	Layer uint32
}

// keptPath is the path of positions among kept snapshots. No volume has it.
const keptPath = "/"

// precedes reports whether a snapshot of the position's volume comes after the position.
func (p SnapshotPosition) precedes(s *fsmpb.Snapshot) bool {
	return cmp.Or(cmp.Compare(p.File, s.File), cmp.Compare(p.Layer, s.Layer)) < 0
}

// SnapshotPage is the result of SearchSnapshots.
type SnapshotPage struct {
	Snapshots []*fsmpb.Snapshot
	Next      SnapshotPosition // where the search continues; the zero value if it has ended

	search  Search
	visited int
}

// SearchSnapshots returns the readable snapshots that match, starting after a position. They belong
// to the volume at the search's path, or to the volumes below it, including deleted ones.
func (v *View) SearchSnapshots(s Search, after SnapshotPosition) (*SnapshotPage, error) {
	id, n, err := v.find(s.Path)
	if err != nil {
		return nil, err
	}
	page := &SnapshotPage{search: s}
	if !n.Directory {
		page.add(v, id, after)
		return page, v.err
	}
	if v.isAmongKept(after) {
		page.addKept(v, id, after)
		return page, v.err
	}
	position, err := v.positionOf(id, after.Path)
	if err != nil {
		return nil, err
	}
	v.cacheDirectories()
	if begun, _, err := v.find(after.Path); err == nil && !page.add(v, begun, after) { // the volume may be deleted by now
		return page, v.err
	}
	if v.walkRecords(id, s.Recursive, position, func(volume uint64, _ []byte) bool { return page.add(v, volume, SnapshotPosition{}) }) {
		page.addKept(v, id, SnapshotPosition{})
	}
	return page, v.err
}

// isAmongKept also accepts the position of a kept snapshot that has the path of its tombstone.
func (v *View) isAmongKept(p SnapshotPosition) bool {
	volume := v.volumeOf(p.File)
	return p.Path == keptPath || IsDeleted(v.node(volume)) && v.pathOf(volume) == p.Path
}

// addKept adds the matching snapshots of the volumes that were deleted below a directory.
func (p *SnapshotPage) addKept(v *View, directory uint64, after SnapshotPosition) {
	var files []uint64
	for _, key := range keysWith(v.retired, nil) {
		if file := number(key[8:]); file >= after.File {
			files = append(files, file)
		}
	}
	v.EachTrashed(0, func(file uint64, n *fsmpb.Node) bool {
		if file >= after.File && len(n.Layers) > 1 {
			files = append(files, file)
		}
		return true
	})
	slices.Sort(files)
	after.Path = keptPath
	for _, file := range files {
		if n := v.node(v.volumeOf(file)); !IsDeleted(n) || !v.isBelow(n, directory) {
			continue
		}
		for _, s := range shown(v.snapshotsOf(file)) {
			if v.isTrashed(s) || !after.precedes(s) || !p.search.Selector.Matches(s.Labels) {
				continue
			}
			if len(p.Snapshots) == p.search.Limit {
				p.Next = after
				return
			}
			p.Snapshots, after.File, after.Layer = append(p.Snapshots, s), s.File, s.Layer
		}
	}
}

// add adds the matching snapshots of a volume that come after a position. It returns false when the
// page is complete.
func (p *SnapshotPage) add(v *View, volume uint64, after SnapshotPosition) bool {
	all := v.volumeSnapshots(volume)
	for _, s := range shown(all) {
		if !after.precedes(s) || !p.search.Selector.Matches(s.Labels) {
			continue
		}
		if len(p.Snapshots) == p.search.Limit {
			last := p.Snapshots[len(p.Snapshots)-1]
			p.Next = SnapshotPosition{v.pathOf(v.volumeOf(last.File)), last.File, last.Layer}
			return false
		}
		p.Snapshots = append(p.Snapshots, s)
	}
	if p.visited += 1 + len(all); p.visited >= maxVisited {
		p.Next = SnapshotPosition{Path: v.pathOf(volume), File: math.MaxUint64}
		return false
	}
	return true
}
