package scsi

import "pstorage/blockstore/block"

// atomicity returns the limits of the device's atomic writes, in blocks: the longest one, the
// granularity of their start and length, and the distance of the boundaries that they must not
// cross. most is 0 if there are no atomic writes; the LU then does not offer WRITE ATOMIC.
func (u *LU) atomicity() (limit, granularity, within uint64) {
	a := block.AtomicWrites(u.dev)
	return u.inBlocks(min(a.Most, block.MaxTransfer)), u.inBlocks(a.Granularity), u.inBlocks(a.Within)
}

func offersAtomic(u *LU) bool {
	limit, _, _ := u.atomicity()
	return limit > 0
}

// prepareWriteAtomic decodes the CDB: the number of blocks has two bytes, and the two before them,
// the ATOMIC BOUNDARY field, must be 0. The standard has no field in which a device reports
// boundaries of its own, so a write across one is refused like one that is too long.
func prepareWriteAtomic(t *Task) {
	t.lba, t.blocks = t.u64(2), uint64(t.u16(12))
	limit, granularity, within := t.lu.atomicity()
	switch {
	case t.u16(10) != 0:
		t.badField(10)
	case !t.inTransfer():
	case t.blocks > limit, t.blocks%granularity != 0:
		t.badField(12)
	case t.lba%granularity != 0, t.lba%within+t.blocks > within:
		t.badField(2)
	case t.OutMax < t.length(): // a part of the data would not be the atomic write that was asked for
		t.wantOut(t.length())
	default:
		t.announceWrite()
	}
}

// startAtomic writes the data with one request.
func startAtomic(t *Task) bool {
	if t.OutLen == 0 {
		return true
	}
	t.write()
	t.Req.Flags |= block.Atomic
	return false
}
