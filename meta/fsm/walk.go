package fsm

import (
	"bytes"
	"slices"

	"pstorage/meta/fsm/fsmpb"
)

// fileBackupLevel: the snapshots of backups do not get in the way of mounts, directories have
// records of their backups, and a restore can create files (CreateNode.file).
const fileBackupLevel = 13

// restoredToken marks a node as a file, although no MakeInode has created it. Part of the format.
const restoredToken = 1

// IsFile reports whether a node is a regular file that was created through a mount or as part of a
// ploop disk. Unlike a volume, such a file is often replaced under the same name, and depends on
// the files beside it.
func IsFile(n *fsmpb.Node) bool {
	return !n.Directory && n.Link == "" && (n.Token != 0 || n.Small != 0)
}

// TreeEntry is a volume, file, directory or symbolic link that WalkTree visits.
type TreeEntry struct {
	ID   uint64
	Path string
	Node *fsmpb.Node
	// Root is set for the path at which the walk began.
	Root bool
	// BesideFiles is set below the root if the entry's directory contains a file.
	BesideFiles bool

	empty bool
}

// NeedsListing reports whether the backups of volumes alone would not bring the entry back.
func (e TreeEntry) NeedsListing() bool {
	if !e.Node.Directory {
		return e.Node.Link != "" || IsFile(e.Node)
	}
	p := PosixOf(e.Node)
	hasDefaults := p.Mode == defaultFolderMode && p.Uid == 0 && p.Gid == 0 && len(p.Attributes) == 0
	return !hasDefaults || e.empty && !e.Root
}

// WalkTree calls yield for a path and everything below it, in the order of List, until yield
// returns false. It leaves out files that were removed while they were open.
func (v *View) WalkTree(root string, yield func(TreeEntry) bool) {
	if id, n, err := v.find(root); err == nil {
		v.cacheDirectories()
		v.walkTree(TreeEntry{ID: id, Path: v.pathOf(id), Node: n, Root: true}, yield)
	}
}

func (tx *txn) walkTree(e TreeEntry, yield func(TreeEntry) bool) bool {
	if e.Node.Removed || e.Path == removedFolder {
		return true
	}
	if !e.Node.Directory {
		return yield(e)
	}
	var entries []TreeEntry
	prefix, hasFiles := tx.prefixOf(e.ID), false
	tx.walkBelow(e.ID, false, nil, func(id uint64, n *fsmpb.Node) bool {
		entries, hasFiles = append(entries, TreeEntry{ID: id, Path: prefix + n.Name, Node: n}), hasFiles || IsFile(n)
		return true
	})
	if e.empty = len(entries) == 0; !yield(e) {
		return false
	}
	for _, entry := range entries {
		if entry.BesideFiles = hasFiles; !tx.walkTree(entry, yield) {
			return false
		}
	}
	return true
}

// Outermost returns the paths that are not below another one, sorted and each once.
func Outermost(paths []string) []string {
	paths = slices.Compact(slices.Sorted(slices.Values(paths)))
	return slices.DeleteFunc(slices.Clone(paths), func(p string) bool {
		for end := len(p) - 1; end >= 0 && p != "/"; end-- {
			if p[end] != '/' {
				continue
			}
			if _, found := slices.BinarySearch(paths, p[:max(end, 1)]); found {
				return true
			}
		}
		return false
	})
}

// UUIDOf returns the UUID of a volume or file, or the one by which backups identify a directory.
// A symbolic link has none.
func (v *View) UUIDOf(e TreeEntry) []byte {
	if e.Node.Directory {
		return DirectoryUUID(v.cluster.Get(idKey), e.ID)
	}
	return v.uuidOf(e.ID, e.Node)
}

// DirectoryUUID returns the UUID of the directory with a number in the cluster with an ID.
func DirectoryUUID(cluster []byte, directory uint64) []byte {
	return slices.Concat(uuidPrefixOf(cluster), nodeKey(directory|uuidVariant))
}

// BackedUp returns the volume, file or directory that backups know by a UUID, or nil.
func (v *View) BackedUp(uuid []byte) *File { return v.backedUp(uuid) }

func (tx *txn) backedUp(uuid []byte) *File {
	if rest, derived := bytes.CutPrefix(uuid, tx.uuidPrefix()); derived && tx.level() >= fileBackupLevel {
		id := number(rest) &^ uuidVariant
		if n := tx.node(id); n.GetDirectory() {
			return tx.file(id, n)
		}
	}
	return tx.byUUID(uuid)
}
