package repo

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"slices"
)

// packsPerCheckpoint is how many packs a pass reads between two checkpoints.
const packsPerCheckpoint = 64

// Pass spreads the verification of all data over many checks. Each pack has a fixed, uniformly
// distributed position from 0 to 1, so a single number describes the progress, however the
// repository changes meanwhile.
type Pass struct {
	// The check reads the packs from position From up to To, or up to where the pass as a whole has
	// read about MinBytes, if that is further.
	From, To float64
	MinBytes int64
	// Checkpoint receives a position below 1 from which a later check can resume. It may be nil.
	Checkpoint func(done float64)
}

func (p packID) position() float64 {
	sum := sha256.Sum256(binary.LittleEndian.AppendUint32(p.upload[:], p.number))
	return float64(binary.LittleEndian.Uint64(sum[:])>>11) / (1 << 53)
}

// placedPack is a pack with its position in a pass.
type placedPack struct {
	id       packID
	position float64
}

// continuePass verifies the structure, and then a part of the data. If the structure has new
// damage, it leaves the data to the next check, so that the damage is reported at once.
func (c *checker) continuePass(ctx context.Context, p Pass, listed packVersions, marked packSet) error {
	due, others, to := p.split(c.usage, listed, func(id packID) bool { return !marked[id] && c.plausible(id, listed[id]) })
	c.result.Done = p.From
	if err := c.checkPacks(ctx, others, listed, marked.has); err != nil {
		return err
	}
	for id := range c.damage {
		if !marked[id] {
			return nil
		}
	}
	for len(due) > 0 {
		var batch []packID
		for ; len(due) > 0 && len(batch) < packsPerCheckpoint; due = due[1:] {
			batch = append(batch, due[0].id)
		}
		if err := c.checkPacks(ctx, batch, listed, func(packID) bool { return true }); err != nil {
			return err
		}
		if len(due) > 0 && p.Checkpoint != nil && c.markAll(ctx, batch) == nil {
			p.Checkpoint(due[0].position)
		} else {
			p.Checkpoint = nil // a later position would pass over the damage
		}
	}
	c.result.Done = to
	return nil
}

// split returns the eligible packs that are due in the order of their positions, all other packs,
// and the position that is reached afterwards.
func (p Pass) split(u *usage, listed packVersions, eligible func(packID) bool) (due []placedPack, others []packID, to float64) {
	total := int64(1)
	for id := range u.packs {
		for _, version := range listed[id] {
			total += version.Size
		}
	}
	to = min(max(p.From, p.To, float64(p.MinBytes)/float64(total)), 1)
	for id := range u.packs {
		if at := id.position(); at >= p.From && at < to && eligible(id) {
			due = append(due, placedPack{id, at})
		} else {
			others = append(others, id)
		}
	}
	slices.SortFunc(due, func(a, b placedPack) int { return cmp.Compare(a.position, b.position) })
	return due, others, to
}

// markAll marks those of some packs that are damaged. Every later check reads them again.
func (c *checker) markAll(ctx context.Context, ids []packID) error {
	for _, id := range ids {
		if c.damage[id] != nil {
			if err := c.markDamaged(ctx, id); err != nil {
				return err
			}
		}
	}
	return nil
}
