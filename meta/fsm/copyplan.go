package fsm

import (
	"cmp"
	"slices"

	"pstorage/meta/fsm/fsmpb"
)

const (
	// DeepChain is the number of levels above which a chain is shortened even if all are needed. The
	// rest of MaxParents lets users continue meanwhile.
	DeepChain = MaxParents / 2
	// minMerged is the fewest levels that are merged to free space. With fewer, each rollback would
	// copy the same data again.
	minMerged = 3
)

// Copy is a copy of a snapshot that should be made, or is being made.
type Copy struct {
	Volume   uint64 // of the original
	Original []byte
	Base     []byte // empty: none
	File     uint64 // 0: it has not begun
	Size     uint64
	Levels   int    // how many it replaces
	Depth    int    // of the longest chain that waits for it
	Bytes    uint64 // an upper bound of the space that it still needs
	Spoiled  bool   // it has begun, and must be abandoned

	chain []*fsmpb.Snapshot
}

// Urgent reports whether operations will be refused without the copy. Other copies only free space.
func (c *Copy) Urgent() bool { return c.Depth > DeepChain }

// Copies returns the copies to work on: those that have begun, those that shorten deep chains, and
// those that merge unneeded levels. None of them changes the levels that another one relies on.
func (v *View) Copies() []*Copy { return v.CopiesWith(nil, nil) }

// CopiesWith is Copies with compactions: some that go before other new copies, and some after them.
func (v *View) CopiesWith(first, last []*Copy) []*Copy {
	if !v.KnowsDeferral() {
		return nil
	}
	var deep, merges []*Copy
	v.eachParent(func(s *fsmpb.Snapshot) {
		chain := v.chain(s)
		if c := v.planCopy(chain, v.levelsToCut(chain)); c != nil {
			deep = append(deep, c)
		} else if c := v.planCopy(chain, v.levelsToMerge(chain)); c != nil {
			merges = append(merges, c)
		}
	})
	slices.SortStableFunc(deep, func(a, b *Copy) int { return cmp.Compare(a.Depth, b.Depth) }) // a low cut shortens all chains above it
	slices.SortStableFunc(merges, func(a, b *Copy) int { return cmp.Compare(b.Levels, a.Levels) })
	return independent(slices.Concat(v.begunCopies(), first, deep, merges, last))
}

// eachParent calls visit for every snapshot that has children.
func (tx *txn) eachParent(visit func(*fsmpb.Snapshot)) {
	c := tx.children.Cursor()
	for k, _ := c.First(); k != nil; k, _ = c.Seek(childKey(k[:SnapshotIDSize], 1<<64-1)) {
		if s := tx.snapshot(k[:SnapshotIDSize]); s != nil {
			visit(s)
		}
	}
}

func (v *View) begunCopies() (list []*Copy) {
	for _, key := range keysWith(v.retired, nil) {
		file := number(key[8:])
		if n := v.node(file); n.GetCopying() {
			chain := v.chain(v.parent(n))
			c := v.describeCopy(chain, v.levelsAbove(chain, n.CopyBase))
			c.File, c.Base, c.Spoiled = file, n.CopyBase, v.spoiled(file, n)
			c.Bytes -= min(c.Bytes, v.allocated(file))
			list = append(list, c)
		}
	}
	return list
}

// levelsToCut returns how many levels at the top of a deep chain to replace. It prefers the levels
// that rollbacks have added, which leaves a clone linked to its parent volume. The lowest level
// stays, since it is usually the largest, and incremental exports need a common one.
func (v *View) levelsToCut(chain []*fsmpb.Snapshot) int {
	if len(chain) <= DeepChain {
		return 0
	}
	volume := v.volumeOf(chain[0].File)
	own := slices.IndexFunc(chain, func(s *fsmpb.Snapshot) bool { return v.volumeOf(s.File) != volume })
	switch {
	case own > 2:
		return own - 1
	case own < 0 || len(v.clonesOf(chain[0])) > 0:
		return len(chain) - 1
	}
	return 0
}

// levelsToMerge returns how many levels at the top of a chain exist only as a part of that chain,
// if merging them is worthwhile. It stops at a level that is much larger than any above it.
func (v *View) levelsToMerge(chain []*fsmpb.Snapshot) (levels int) {
	if len(chain) < minMerged {
		return 0
	}
	if v.fileCounts(chain[0].File).Chunks > 0 && v.fileCounts(chain[1].File).Chunks == 0 {
		return 0 // empty levels, which compactions leave, are merged with each other at no cost
	}
	var most uint64
	for i, s := range chain {
		chunks := v.fileCounts(s.File).Chunks
		if !v.onlyUse(s) || i > 0 && (chunks > 2*most || len(v.childrenOf(s.Id)) > 1) {
			break
		}
		levels, most = i+1, max(most, chunks)
	}
	if levels < minMerged {
		return 0
	}
	return levels
}

// onlyUse reports whether a file is kept only for the children of one hidden snapshot.
func (v *View) onlyUse(s *fsmpb.Snapshot) bool {
	return s.Deleting && v.node(s.File).GetReplacedBy() != 0 &&
		!slices.ContainsFunc(v.snapshotsOf(s.File), func(other *fsmpb.Snapshot) bool { return other.Layer != s.Layer && v.needed(other) })
}

// planCopy returns the copy that replaces the top levels of a chain, or nil for no levels.
func (v *View) planCopy(chain []*fsmpb.Snapshot, levels int) *Copy {
	switch {
	case levels == 0:
		return nil
	case levels == len(chain) || replaced(chain, chain[levels].Id) > 0:
	case len(chain) > DeepChain:
		levels = len(chain)
	default:
		return nil
	}
	return v.describeCopy(chain, levels)
}

func (v *View) describeCopy(chain []*fsmpb.Snapshot, levels int) *Copy {
	of := chain[0]
	c := &Copy{Volume: v.volumeOf(of.File), Original: of.Id, Size: of.Size, Levels: levels, Depth: len(chain), chain: chain}
	if levels < len(chain) {
		c.Base = chain[levels].Id
	}
	for _, s := range chain[:levels] {
		c.Bytes = min(c.Bytes+v.allocated(s.File), of.Size)
	}
	return c
}

// independent leaves out each copy that conflicts with an earlier one, which inherits its urgency.
// A copy that has begun is never left out.
func independent(all []*Copy) (chosen []*Copy) {
	byVolume, replacing, reading := map[uint64]*Copy{}, map[uint64]*Copy{}, map[uint64]*Copy{}
	for _, c := range all {
		first := byVolume[c.Volume]
		for i, s := range c.chain {
			if first = cmp.Or(first, replacing[s.File]); i < c.Levels {
				first = cmp.Or(first, reading[s.File])
			}
		}
		if first != nil && c.File == 0 {
			first.Depth = max(first.Depth, c.Depth)
			continue
		}
		chosen, byVolume[c.Volume] = append(chosen, c), c
		for i, s := range c.chain {
			if i < c.Levels {
				replacing[s.File] = c
			} else if i == c.Levels {
				reading[s.File] = c
			}
		}
	}
	return chosen
}

// CheckFollowers fails while an old client keeps a copy from replacing its original.
func (v *View) CheckFollowers(c *Copy) error {
	return v.checkFollowers(c.chain[0], v.isCopyCompacted(c.chain[0], c.Base))
}

// WeakerThanOriginal reports whether a copy lacks replicas although the levels that it replaces do
// not.
func (v *View) WeakerThanOriginal(c *Copy) bool {
	degraded := func(s *fsmpb.Snapshot) bool { return v.fileCounts(s.File).Degraded > 0 }
	return v.fileCounts(c.File).Degraded > 0 && !slices.ContainsFunc(c.chain[:c.Levels], degraded)
}
