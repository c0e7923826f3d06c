package blockstore

import "pstorage/blockstore/block"

// hasPartialBlocks reports whether a request changes parts of blocks of a clone. A chunk server
// cannot merge a part into a block that it does not have. So the client reads the block from the
// parent, and writes it whole.
func (v *Volume) hasPartialBlocks(r *block.Request) bool {
	return v.parent.Load() != nil && (r.Offset|r.Length)%block.Size != 0 && r.Length > 0
}

// changeLocked serves a request that changes data, within a locked range. In a clone it writes
// whole blocks only.
func (v *Volume) changeLocked(r *block.Request) error {
	if !v.hasPartialBlocks(r) {
		return v.runPart(r, r.Op, r.Offset, r.Length, r.Data)
	}
	for at, end := r.Offset, r.Offset+r.Length; at < end; {
		n := min(end-at, block.Size-at%block.Size)
		var err error
		if n < block.Size {
			err = v.readModifyWrite(r, at, n)
		} else {
			n = (end - at) &^ (block.Size - 1)
			err = v.runPart(r, r.Op, at, n, part(r, at, n))
		}
		if err != nil {
			return err
		}
		at += n
	}
	return nil
}

// runPart serves a part of a user's request, as a request of the client's own.
func (v *Volume) runPart(r *block.Request, op block.Op, at, n int64, data []byte) error {
	own := &block.Request{Op: op, Flags: r.Flags, Offset: at, Length: n, Data: data}
	v.runLocked(own)
	return own.Err
}

// readModifyWrite changes n bytes of a block.
func (v *Volume) readModifyWrite(r *block.Request, at, n int64) error {
	in := at % block.Size
	whole := &block.Request{Op: block.Read, Offset: at - in, Length: block.Size, Data: make([]byte, block.Size)}
	if v.runLocked(whole); whole.Err != nil {
		return whole.Err
	}
	zeroes := r.Op != block.Write
	if zeroes {
		clear(whole.Data[in : in+n])
	} else {
		copy(whole.Data[in:in+n], r.Data[at-r.Offset:])
	}
	switch {
	case !zeroes:
		return v.runPart(r, block.Write, at-in, block.Size, whole.Data)
	case block.IsZero(whole.Data):
		return v.runPart(r, r.Op, at-in, block.Size, nil)
	}
	return v.runPart(&block.Request{Flags: r.Flags | block.UsesReserve}, block.Write, at-in, block.Size, whole.Data)
}

// part returns the data that belong to a part of a request, if the request has any.
func part(r *block.Request, at, n int64) []byte {
	if r.Op != block.Write {
		return nil
	}
	return r.Data[at-r.Offset:][:n]
}
