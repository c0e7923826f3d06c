package expected

import (
	"slices"

	"pstorage/itest/harness/nbd"
)

// replaced is a write that a later one has overwritten.
type replaced struct {
	write uint32
	by    int // number of the later write's acknowledgement
}

// replace stores what a sector held before its new contents count. Until these are flushed, a power
// cut may bring the old ones back.
func (v *Volume) replace(sector int64) {
	if !v.Cuts {
		return
	}
	if v.older == nil {
		v.older = map[int64][]replaced{}
	}
	v.older[sector] = append(v.older[sector], replaced{v.now[sector], v.sequence})
}

// flushed: the first upTo acknowledged writes are durable, and what they have overwritten cannot
// come back.
func (v *Volume) flushed(upTo int) {
	v.durable = max(v.durable, upTo)
	for sector, list := range v.older {
		list = slices.DeleteFunc(list, func(r replaced) bool { return r.by <= upTo })
		if v.older[sector] = list; len(list) == 0 {
			delete(v.older, sector)
		}
	}
}

// allowedAfterCut returns the writes that a sector may hold after a power cut.
func (v *Volume) allowedAfterCut(sector int64) []uint32 {
	list := v.allowed(sector)
	if old := v.older[sector]; len(old) > 0 {
		list = slices.Clone(list)
		for _, r := range old {
			list = append(list, r.write)
		}
	}
	return list
}

// Unflushed returns how many sectors may fall back to older contents.
func (v *Volume) Unflushed() int { return len(v.older) }

// VerifyCut is Verify after a power cut. It makes durable what it has found.
func (v *Volume) VerifyCut(c *nbd.Client) error {
	if err := v.verify(c, v.allowedAfterCut); err != nil {
		return err
	}
	if err := c.Flush(); err != nil {
		return err
	}
	clear(v.older)
	return nil
}
