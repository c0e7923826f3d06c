package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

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
		if after == "" {
			files = append(files, v.file(id, n))
		}
		return files, false, v.err
	}
	position, err := v.positionOf(id, after)
	if err != nil {
		return nil, false, err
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

// positionOf splits a path below a directory into the names that lead there, for walkBelow.
func (tx *txn) positionOf(directory uint64, path string) ([]string, error) {
	if path == "" {
		return nil, nil
	}
	relative, below := strings.CutPrefix(path, tx.prefixOf(directory))
	if !below {
		return nil, fmt.Errorf("%s is not below %s: %w", shorten(path), tx.pathOf(directory), ErrInvalid)
	}
	return strings.Split(relative, "/"), nil
}

// prefixOf returns what the paths below a directory begin with.
func (tx *txn) prefixOf(directory uint64) string {
	return strings.TrimSuffix(tx.pathOf(directory), "/") + "/"
}

// walkBelow calls yield for the entries of a directory that come after a relative path, depth
// first. It returns false if yield has.
func (tx *txn) walkBelow(directory uint64, recursive bool, after []string, yield func(uint64, *fsmpb.Node) bool) bool {
	return tx.walkRecords(directory, recursive, after, func(id uint64, _ []byte) bool {
		n := tx.node(id)
		return n != nil && yield(id, n)
	})
}

// walkRecords is walkBelow without decoding the nodes.
func (tx *txn) walkRecords(directory uint64, recursive bool, after []string, yield func(id uint64, record []byte) bool) bool {
	c, prefix := tx.names.Cursor(), nodeKey(directory)
	start := prefix
	if len(after) > 0 {
		start = nameKeyOf(directory, after[0])
	}
	for key, value := c.Seek(start); bytes.HasPrefix(key, prefix); key, value = c.Next() {
		id, record := number(value), tx.nodes.Get(value)
		if record == nil {
			tx.fail(fmt.Errorf("name %q has no node: %w", key[len(prefix):], ErrCorrupt))
			return false
		}
		var rest []string
		if len(after) > 0 && bytes.Equal(key, start) {
			rest = after[1:]
		} else if !yield(id, record) {
			return false
		}
		if recursive && isDirectory(record) && !tx.walkRecords(id, true, rest, yield) {
			return false
		}
	}
	return true
}

// isDirectory reads Node.directory from an encoded node. The field is absent if it is false.
func isDirectory(record []byte) bool {
	const directoryField = 3
	for len(record) > 0 {
		field, _, size := protowire.ConsumeField(record)
		if size < 0 || field == directoryField {
			return size > 0
		}
		record = record[size:]
	}
	return false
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
