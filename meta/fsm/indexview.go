package fsm

import (
	"iter"

	"pstorage/meta/fsm/fsmpb"
)

func (tx *txn) counter(kind uint8) uint64 { return number(tx.index.Get(counter{kind: kind}.key())) }

// Totals counts files, their bytes, and chunks.
func (v *View) Totals() (files, bytes uint64, n Counts) {
	return v.counter(sumFiles), v.counter(sumBytes),
		Counts{v.counter(sumChunks), v.counter(sumDegraded), v.counter(sumUnwritable), v.counter(sumSyncing)}
}

// Losses sums up the Losses and the LostBlocks of all files.
func (v *View) Losses() (losses, lostBlocks uint64) {
	return v.counter(sumLosses), v.counter(sumLostBlocks)
}

// ChunkBytes sums up the sizes of all chunks, without their replicas.
func (v *View) ChunkBytes() uint64 { return v.counter(sumChunkBytes) }

// SmallFiles counts small files and symbolic links.
func (v *View) SmallFiles() uint64 { return v.counter(sumSmall) }

// Members counts the chunks of which a server is a member.
func (v *View) Members(server uint32) uint64 {
	return number(v.index.Get(counter{sumMembers, server}.key()))
}

// Count returns the size of a set.
func (v *View) Count(set Set) uint64 { return v.counter(uint8(set)) }

// IDs yields the numbers of a set's members in ascending order.
func (v *View) IDs(set Set) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		c := v.index.Cursor()
		for key, _ := c.Seek([]byte{byte(set)}); key != nil && Set(key[0]) == set; key, _ = c.Next() {
			if !yield(number(key[1:])) {
				return
			}
		}
	}
}

// Each calls yield for the members of a set in ascending order, until it returns false.
func (v *View) Each(set Set, yield func(id uint64, n *fsmpb.Node) bool) {
	v.cacheDirectories()
	for id := range v.IDs(set) {
		if n := v.node(id); n == nil || !yield(id, n) {
			return
		}
	}
}

// Node returns the record of a file or directory, or nil if there is none.
func (v *View) Node(id uint64) *fsmpb.Node { return v.node(id) }

// maxCachedDirectories bounds txn.directories and txn.parents.
const maxCachedDirectories = 4096

// cacheDirectories is for readers of many files: the path, policy and quotas of each come from the
// directories above it. The records of directories and of the parents of clones are shared from now
// on, and must not be changed.
func (v *View) cacheDirectories() {
	if v.directories == nil {
		v.directories, v.parents = map[uint64]*fsmpb.Node{}, map[string]*ParentSnapshot{}
	}
}
