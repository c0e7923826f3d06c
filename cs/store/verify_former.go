package store

import (
	"errors"

	"pstorage/cs/chunk"
)

// maxBurst is the length in bytes up to which a CRC32C detects every change. So two blocks with the
// same CRC differ over a longer stretch, and so do two with the same hash, except by chance.
const maxBurst = 4

// AnyData is the code with which Mending.Former is asked for a block whose checksum is unknown.
const AnyData = chunk.Absent

// repairFromFormer repairs a bad block that no member has, or else gives it up.
//
// A former member may have missed a write that left the checksum as it was (R23). So its block is
// accepted only if the damaged bytes here confirm it. Otherwise it is saved for the administrator,
// who can tell from the guest's data whether it is current.
func (v *verifying) repairFromFormer(b badPart) error {
	candidates, answered, err := v.former(b)
	if err != nil {
		return err
	}
	for _, candidate := range candidates {
		if err := v.alone(b.l, func() error { return v.restore(b.l, b.block, candidate) }); !errors.Is(err, errNotRepaired) {
			return err
		}
	}
	if !answered || !v.how.Lose {
		return errNotRepaired
	}
	for _, candidate := range candidates {
		if err := v.s.saveUnconfirmed(v.r.id, v.blocks, place{b.l.num, b.block}, candidate); err != nil {
			return v.written(b.l, err)
		}
	}
	return v.giveUp(b)
}

// former asks former members for their blocks with the checksum of a bad one. If that was
// erased, any of their data may be the block's.
func (v *verifying) former(b badPart) (candidates [][]byte, answered bool, err error) {
	if v.how.Former == nil {
		return nil, true, nil
	}
	var code uint32
	if err := v.with(b.l, v.r.mu.RLock, v.r.mu.RUnlock, func() error {
		if code = b.l.code(b.block); code == b.l.format().Erased(b.block) {
			code = AnyData
		}
		return nil
	}); err != nil {
		return nil, false, err
	}
	candidates, answered = v.how.Former(b.l.num, b.block, code)
	return candidates, answered, nil
}

// restore replaces a bad block by a former member's, if that matches the code here, and the data
// here except for one short burst. The caller holds r.mu exclusively.
func (v *verifying) restore(l *layer, block uint32, candidate []byte) error {
	_, err := l.f.ReadAt(v.block, l.offset(block))
	if err != nil || !chunk.Verify(v.r.id, block, l.code(block), candidate) || burst(v.block, candidate) > maxBurst {
		return errNotRepaired
	}
	_, err = l.f.WriteAt(candidate, l.offset(block))
	return v.written(l, err)
}

// burst returns the length of the stretch from the first to the last byte in which a and b differ.
func burst(a, b []byte) int {
	from, to := 0, len(a)
	for from < to && a[from] == b[from] {
		from++
	}
	for from < to && a[to-1] == b[to-1] {
		to--
	}
	return to - from
}
