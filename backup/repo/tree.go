package repo

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
)

// A tree has the same depth for every size, so growing a volume changes no existing node. Level 0
// is a block, level 1 a leaf that covers 1 GiB, and level 3 the root.
const (
	treeLevels = 3
	fanoutBits = 10
	fanout     = 1 << fanoutBits
	entrySize  = 2 + 4 + refSize
	// patchFlag is set in the slot of an entry that is followed by a patch.
	patchFlag = 1 << 15
	patchSize = refSize + len(bitSet{})
)

// entry is a block or a subtree that is not all zeros.
type entry struct {
	content
	slot   uint16
	blocks uint32 // the number of non-zero blocks in it
}

// node lists its children by ascending slot.
type node []entry

// slotOf returns the slot that covers a block in a node of the given level.
func slotOf(block int64, level int) uint16 {
	return uint16(block >> ((level - 1) * fanoutBits) % fanout)
}

// span returns the number of blocks that a subtree of the given level covers.
func span(level int) int64 { return 1 << (level * fanoutBits) }

func (n node) search(slot uint16) (int, bool) {
	return slices.BinarySearchFunc(n, slot, func(e entry, slot uint16) int { return cmp.Compare(e.slot, slot) })
}

func (n node) child(slot uint16) content {
	if i, found := n.search(slot); found {
		return n[i].content
	}
	return content{}
}

// with changes the node in place. A zero reference removes the child.
func (n node) with(e entry) node {
	i, found := n.search(e.slot)
	if found {
		n = slices.Delete(n, i, i+1)
	}
	if e.isZero() {
		return n
	}
	return slices.Insert(n, i, e)
}

func (n node) blocks() (total uint32) {
	for _, e := range n {
		total += e.blocks
	}
	return total
}

func (n node) encode() []byte {
	p := make([]byte, 0, len(n)*entrySize)
	for _, e := range n {
		p = e.appendTo(p)
	}
	return p
}

func (e entry) appendTo(p []byte) []byte {
	slot := e.slot
	if !e.patch.isZero() {
		slot |= patchFlag
	}
	p = e.ref.appendTo(binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint16(p, slot), e.blocks))
	if e.patch.isZero() {
		return p
	}
	return append(e.patch.appendTo(p), e.patch.pages[:]...)
}

// decodeEntry decodes the entry at the start of p, and returns what follows it.
func decodeEntry(p []byte) (e entry, rest []byte, ok bool) {
	if len(p) < entrySize {
		return e, nil, false
	}
	slot := binary.LittleEndian.Uint16(p)
	e.slot, e.blocks = slot&^patchFlag, binary.LittleEndian.Uint32(p[2:])
	if e.ref, ok = decodeRef(p[6:entrySize]); !ok || e.isZero() || e.slot >= fanout {
		return e, nil, false
	}
	if p = p[entrySize:]; slot&patchFlag == 0 {
		return e, p, true
	}
	if len(p) < patchSize {
		return e, nil, false
	}
	e.patch.ref, ok = decodeRef(p[:refSize])
	e.patch.pages = bitSet(p[refSize:])
	return e, p[patchSize:], ok && !e.patch.isZero()
}

func decodeNode(p []byte) (n node, ok bool) {
	n = make(node, 0, len(p)/entrySize)
	for len(p) > 0 {
		var e entry
		if e, p, ok = decodeEntry(p); !ok || len(n) > 0 && e.slot <= n[len(n)-1].slot {
			return nil, false
		}
		n = append(n, e)
	}
	return n, true
}

// node reads a node, which the caller must not change.
func (r *reader) node(ctx context.Context, at ref) (node, error) {
	if n, cached := r.nodes.Get(at); cached || at.isZero() {
		return n, nil
	}
	buffer := getBuffer()
	defer buffer.release()
	data, err := r.readBlob(ctx, at, buffer)
	if err != nil {
		return nil, err
	}
	n, ok := decodeNode(data)
	if !ok {
		return nil, packError{at.pack, "has an invalid tree node"}
	}
	r.nodes.Add(at, n)
	return n, nil
}

// leaf returns the leaf of a tree that covers a block.
func (r *reader) leaf(ctx context.Context, tree ref, block int64) (node, error) {
	n, err := r.node(ctx, tree)
	for level := treeLevels; level > 1 && err == nil; level-- {
		n, err = r.node(ctx, n.child(slotOf(block, level)).ref)
	}
	return n, err
}

// visitor is called for a block or subtree that begins at block first. It returns whether to
// descend.
type visitor func(at content, level int, first int64) (descend bool, err error)

// walk visits a tree in ascending order.
func (r *reader) walk(ctx context.Context, tree ref, visit visitor) error {
	return r.walkFrom(ctx, content{ref: tree}, treeLevels, 0, visit)
}

func (r *reader) walkFrom(ctx context.Context, at content, level int, first int64, visit visitor) error {
	if at.isZero() {
		return nil
	}
	if descend, err := visit(at, level, first); err != nil || !descend || level == 0 {
		return err
	}
	n, err := r.node(ctx, at.ref)
	for i := 0; i < len(n) && err == nil; i++ {
		err = r.walkFrom(ctx, n[i].content, level-1, first+int64(n[i].slot)*span(level-1), visit)
	}
	return err
}

// walkBlocks visits the non-zero blocks of a tree in a range of block numbers.
func (r *reader) walkBlocks(ctx context.Context, tree ref, from, to int64, visit func(block int64, at content) error) error {
	return r.walk(ctx, tree, func(at content, level int, first int64) (bool, error) {
		inRange := first < to && first+span(level) > from
		if inRange && level == 0 {
			return false, visit(first, at)
		}
		return inRange, nil
	})
}
