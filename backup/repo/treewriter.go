package repo

import (
	"context"
	"slices"
)

// treeWriter derives a tree from another by copy-on-write. Blocks must be set in ascending order,
// so it holds only the path to the current block.
type treeWriter struct {
	reader    *reader
	packs     *packWriter
	path      []openNode   // from the root down
	block     int64        // the last one that was set
	inherited *inheritance // receives each node that is closed
}

// openNode is a private copy of a node.
type openNode struct {
	node
	original ref
}

func newTreeWriter(ctx context.Context, r *reader, packs *packWriter, inherited *inheritance, base ref) (*treeWriter, error) {
	w := &treeWriter{reader: r, packs: packs, inherited: inherited}
	return w, w.open(ctx, base)
}

// level returns the level of the lowest open node.
func (w *treeWriter) level() int { return treeLevels + 1 - len(w.path) }

func (w *treeWriter) lowest() *openNode { return &w.path[len(w.path)-1] }

func (w *treeWriter) open(ctx context.Context, at ref) error {
	n, err := w.reader.node(ctx, at)
	w.path = append(w.path, openNode{slices.Clone(n), at})
	return err
}

// set stores a block's location, which is zero for a block of zeros.
func (w *treeWriter) set(ctx context.Context, block int64, at content) error {
	for w.level() < treeLevels && block/span(w.level()) != w.block/span(w.level()) {
		if _, err := w.closeLowest(); err != nil {
			return err
		}
	}
	for w.block = block; w.level() > 1; {
		if err := w.open(ctx, w.lowest().child(slotOf(block, w.level())).ref); err != nil {
			return err
		}
	}
	w.lowest().node = w.lowest().with(entry{at, slotOf(block, 1), 1})
	return nil
}

// closeLowest stores the lowest open node, and enters it in its parent.
func (w *treeWriter) closeLowest() (e entry, err error) {
	closed := *w.lowest()
	w.inherited.addChildren(closed.node, w.level())
	w.path = w.path[:len(w.path)-1]
	if e.ref, err = w.store(closed); err != nil {
		return e, err
	}
	if e.blocks = closed.blocks(); len(w.path) > 0 {
		e.slot = slotOf(w.block, w.level())
		w.lowest().node = w.lowest().with(e)
	}
	return e, nil
}

func (w *treeWriter) store(n openNode) (ref, error) {
	if len(n.node) == 0 {
		return ref{}, nil
	}
	data := n.encode()
	id := w.reader.keys.digest(data)
	if id == n.original.digest {
		return n.original, nil
	}
	return w.packs.add(id, w.reader.codec.sealBlob(nil, id, data))
}

// finish stores the open nodes and returns the root.
func (w *treeWriter) finish() (root entry, err error) {
	for len(w.path) > 0 && err == nil {
		root, err = w.closeLowest()
	}
	return root, err
}
