package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
)

// These checks compare what an export relies on with what is read: ranges that a device reports as
// zeros, and changes that are reported between two snapshots.

// maxRuns is more than the number of extents or changes of a device.
const maxRuns = 1 << 20

// checkHoles reads the blocks in use that a device reports as zeros.
func (s *Sim) checkHoles(dev block.Device, what string) error {
	list, err := dev.Extents(context.Background(), 0, dev.Size(), maxRuns)
	if err != nil {
		return fmt.Errorf("the extents of %s: %w", what, err)
	}
	for _, first := range hotSectors(dev.Size()) {
		i := slices.IndexFunc(list, func(e block.Extent) bool { return first*block.SectorSize < e.Offset+e.Length })
		if i < 0 {
			s.wrong("%s: its extents end before block %d", what, first/blockSectors)
			return nil
		}
		if !list[i].Zero {
			continue
		}
		r := blocktest.Read(first*block.SectorSize, block.Size)
		if blocktest.Do(dev, r); r.Err != nil {
			return r.Err
		}
		if slices.ContainsFunc(r.Data, func(b byte) bool { return b != 0 }) {
			s.wrong("%s: block %d is said to be zeros, and has data", what, first/blockSectors)
		}
	}
	return nil
}

// hotSectors returns the first sector of each block in use.
func hotSectors(size int64) (list []int64) {
	for c := range size / chunkSize {
		for _, b := range hot {
			list = append(list, c*chunkSectors+b*blockSectors)
		}
	}
	return list
}

// checkChanges compares the reported changes between a volume's snapshots with the data that the
// snapshots have shown.
func (s *Sim) checkChanges() {
	last := map[string]*volumeSnapshot{}
	for _, sn := range s.liveSnapshots() {
		if older := last[sn.v.path]; older != nil && !s.mayShowDamage(sn.v.path) {
			err := s.changedSince(sn, older)
			if errors.Is(err, blockstore.ErrNotComparable) { // they were taken together, or the volume was switched to an earlier one
				err = s.changedSince(older, sn)
			}
			if err != nil && !(errors.Is(err, blockstore.ErrNotComparable) && sn.v != older.v) {
				s.wrong("what has changed in volume %d from %s to %s of volume %d: %v", sn.v.number, older.name, sn.name, older.v.number, err)
			}
		}
		last[sn.v.path] = sn
	}
}

func (s *Sim) changedSince(sn, older *volumeSnapshot) error {
	p, err := s.newClientHost(snapshotHost + s.next(&s.snapshotReads)).begin()
	if err != nil {
		return err
	}
	defer p.end()
	ctx, cancel := context.WithTimeout(context.Background(), snapshotTimeout)
	defer cancel()
	var open [2]*blockstore.Snapshot
	for i, o := range []*volumeSnapshot{sn, older} {
		if open[i], err = p.store.OpenSnapshot(ctx, o.v.path, o.name); err != nil {
			return err
		}
		defer open[i].Close()
	}
	list, err := open[0].Changed(ctx, open[1], 0, open[0].Size(), maxRuns)
	if err != nil {
		return err
	}
	for _, first := range hotSectors(open[0].Size()) {
		i := slices.IndexFunc(list, func(c block.Change) bool { return first*block.SectorSize < c.Offset+c.Length })
		if i < 0 {
			return fmt.Errorf("the changes end before block %d", first/blockSectors)
		}
		now, was := sn.shown(first), older.shown(first)
		if now == nil || was == nil { // one of the two could not be read
			continue
		}
		if !list[i].Changed && !slices.Equal(now, was) {
			return fmt.Errorf("block %d is said to be the same, and has %v after %v", first/blockSectors, now, was)
		}
		if list[i].Zero && slices.Max(now) > 0 {
			return fmt.Errorf("block %d is said to be zeros, and has %v", first/blockSectors, now)
		}
	}
	return nil
}

// shown returns the values that a snapshot had in a block: zeros beyond its end, nil if the block
// was not read.
func (sn *volumeSnapshot) shown(first int64) []uint64 {
	sn.mu.Lock()
	defer sn.mu.Unlock()
	if ids := sn.seen[first]; ids != nil || first*block.SectorSize < sn.size {
		return ids
	}
	return make([]uint64, blockSectors)
}
