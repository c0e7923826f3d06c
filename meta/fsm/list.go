package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"pstorage/meta/fsm/fsmpb"
)

// List returns the entries of a directory, sorted by name, and of all below it if recursive. It
// fails if there are more than limit.
func (v *View) List(path string, recursive bool, limit int) ([]*File, error) {
	if path == "/" && recursive && v.counter(sumFiles) > uint64(limit) {
		return nil, tooMany(path, limit)
	}
	files, more, err := v.ListAfter(path, recursive, "", limit)
	if more {
		return nil, tooMany(path, limit)
	}
	return files, err
}

func tooMany(path string, limit int) error {
	return fmt.Errorf("%s has more than %d entries: %w", path, limit, ErrInvalid)
}

// ListAfter returns up to limit entries in the order of List, and whether more follow. It continues
// after the path of an earlier entry, which need not exist any more; empty: it starts.
func (v *View) ListAfter(path string, recursive bool, after string, limit int) (files []*File, more bool, err error) {
	id, n, err := v.find(path)
	if err != nil {
		return nil, false, err
	}
	if !n.Directory {
		return []*File{v.file(id, n)}, false, v.err
	}
	var position []string
	if after != "" {
		relative, below := strings.CutPrefix(after, v.prefixOf(id))
		if !below {
			return nil, false, fmt.Errorf("%s is not below %s: %w", shorten(after), path, ErrInvalid)
		}
		position = strings.Split(relative, "/")
	}
	v.cacheDirectories()
	v.walkBelow(id, recursive, position, func(id uint64, n *fsmpb.Node) bool {
		if more = len(files) == limit; !more {
			files = append(files, v.file(id, n))
		}
		return !more
	})
	return files, more, v.err
}

// prefixOf returns what the paths below a directory begin with.
func (tx *txn) prefixOf(directory uint64) string {
	return strings.TrimSuffix(tx.pathOf(directory), "/") + "/"
}

// walkBelow calls yield for the entries of a directory that come after a relative path, depth
// first. It returns false if yield has.
func (tx *txn) walkBelow(directory uint64, recursive bool, after []string, yield func(uint64, *fsmpb.Node) bool) bool {
	c, prefix := tx.names.Cursor(), nodeKey(directory)
	start := prefix
	if len(after) > 0 {
		start = nameKeyOf(directory, after[0])
	}
	for key, value := c.Seek(start); bytes.HasPrefix(key, prefix); key, value = c.Next() {
		id, n := number(value), tx.node(number(value))
		if n == nil {
			tx.fail(fmt.Errorf("name %q has no node: %w", key[len(prefix):], ErrCorrupt))
			return false
		}
		var rest []string
		if len(after) > 0 && bytes.Equal(key, start) {
			rest = after[1:]
		} else if !yield(id, n) {
			return false
		}
		if recursive && n.Directory && !tx.walkBelow(id, true, rest, yield) {
			return false
		}
	}
	return true
}

// ListVolumes is List without directories, symbolic links and small files, which it does not visit.
// Descriptors of ploop disks count as volumes.
func (v *View) ListVolumes(path string, recursive bool, limit int) (files []*File, err error) {
	directory, n, err := v.find(path)
	if err != nil {
		return nil, err
	}
	if !n.Directory {
		return []*File{v.file(directory, n)}, v.err
	}
	for _, set := range []Set{Volumes, Descriptors} {
		v.Each(set, func(id uint64, n *fsmpb.Node) bool {
			if n.ReplacedBy == 0 && (n.Parent == directory || recursive && v.isBelow(n, directory)) {
				files = append(files, v.file(id, n))
			}
			return len(files) <= limit
		})
	}
	if len(files) > limit {
		return nil, tooMany(path, limit)
	}
	slices.SortFunc(files, func(a, b *File) int { return strings.Compare(a.Path, b.Path) })
	return files, v.err
}

// isBelow reports whether a node that has a name is in a directory, at any depth.
func (tx *txn) isBelow(n *fsmpb.Node, directory uint64) bool {
	for depth := 0; n.GetParent() != 0 && depth <= MaxDepth; depth++ {
		if n.Parent == directory {
			return true
		}
		n = tx.node(n.Parent)
	}
	return false
}
