package fsm

import (
	"fmt"
	"slices"

	"pstorage/meta/fsm/fsmpb"
)

const (
	// MaxSmall is the longest content of a small file.
	MaxSmall = 64 << 10
	// MaxContents is the most bytes that all small files have together. They are part of each
	// snapshot of the metadata.
	MaxContents = 256 << 20
)

// Content returns the content of a small file.
func (v *View) Content(id uint64) []byte { return slices.Clone(v.contents.Get(nodeKey(id))) }

// putContent replaces what is stored of a small file's content, and counts the bytes of all.
func (tx *txn) putContent(id uint64, n *fsmpb.Node, content []byte) {
	old := uint64(0)
	if n.Small != 0 {
		old = n.Size
	}
	if old == 0 && len(content) == 0 {
		return
	}
	all := number(tx.cluster.Get(contentsKey)) - old + uint64(len(content))
	tx.put(tx.cluster, contentsKey, nodeKey(all))
	if len(content) == 0 {
		tx.delete(tx.contents, nodeKey(id))
	} else {
		tx.put(tx.contents, nodeKey(id), content)
	}
}

// writeContent replaces the content of a small file. No client holds the file: the leader has
// checked that at this epoch. A client whose lease is over cannot move the content to chunks any
// more.
func (tx *txn) writeContent(c *fsmpb.WriteContent) (*File, error) {
	n, err := tx.namedNode(c.Id)
	size := uint64(len(c.Content))
	switch {
	case err != nil:
		return nil, err
	case n.Small == 0 || n.Small != c.Revision:
		return nil, fmt.Errorf("%s: revision %d, expected %d: %w", tx.pathOf(c.Id), n.Small, c.Revision, ErrStale)
	case n.Epoch != c.Epoch:
		return nil, fmt.Errorf("%s was opened concurrently: %w", tx.pathOf(c.Id), ErrConflict)
	case size > MaxSmall || size > n.Size && number(tx.cluster.Get(contentsKey))+size-n.Size > MaxContents:
		return nil, fmt.Errorf("%s: %d bytes: %w", tx.pathOf(c.Id), size, ErrNotSmall)
	}
	if err := tx.charge(n.Parent, charged(n), max(size, n.Capacity)); err != nil {
		return nil, fmt.Errorf("%s: %w", tx.pathOf(c.Id), err)
	}
	tx.putContent(c.Id, n, c.Content)
	n.Size, n.Small, n.Holder = size, n.Small+1, nil
	if n.Capacity <= size && tx.level() >= numberedLevel { // a failed move to chunks has left it
		n.Capacity = 0
	}
	modified(n, c.Modified)
	tx.putNode(c.Id, n)
	return tx.file(c.Id, n), nil
}

// checkContents: every small file has the content that its record describes, and no other has one.
func (v *View) checkContents() error {
	var err error
	all, with := uint64(0), 0
	v.Files(func(id uint64, n *fsmpb.Node) bool {
		have := uint64(len(v.contents.Get(nodeKey(id))))
		small := n.Small != 0
		if small && have != n.Size || !small && have != 0 || n.Directory && (small || n.Link != "") || small && n.Size > MaxSmall {
			err = fmt.Errorf("file %d (%d bytes, small: %v) has %d bytes of content: %w", id, n.Size, small, have, ErrCorrupt)
		}
		if all += have; have > 0 {
			with++
		}
		return err == nil
	})
	if sum := number(v.cluster.Get(contentsKey)); err == nil && (sum != all || len(keysWith(v.contents, nil)) != with) {
		err = fmt.Errorf("the contents of %d files total %d bytes, expected %d: %w", with, all, sum, ErrCorrupt)
	}
	return err
}
