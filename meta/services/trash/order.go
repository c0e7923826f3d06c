package trash

import (
	"cmp"
	"math"
	"slices"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
)

// entry is a file in the trash.
type entry struct {
	file uint64
	node *fsmpb.Node
}

// holding is what one tenant has in the trash.
type holding struct {
	entries []entry // that are yet to be offered, the oldest first
	weight  uint64  // of the entries that have not been taken
	quota   uint64
}

// excess is the part that the tenant can only have gathered by deleting again and again.
func (h *holding) excess() uint64 { return h.weight - min(h.weight, h.quota) }

// evictionOrder decides who loses entries early. It takes from the tenant whose trash exceeds its
// quota most, and else from the one that holds the most. One tenant's deletions
// therefore displace its own entries before those of others.
type evictionOrder struct {
	weigh    func(*fsmpb.Trash) uint64
	holdings []*holding
}

// newEvictionOrder groups entries, the oldest first. It weighs them in bytes, or by their number.
func newEvictionOrder(v *fsm.View, entries []entry, inBytes bool) evictionOrder {
	o := evictionOrder{weigh: (*fsmpb.Trash).GetAllocated}
	if !inBytes {
		o.weigh = func(*fsmpb.Trash) uint64 { return 1 }
	}
	owners, byOwner := fsm.NewOwners(v), map[uint64]*holding{}
	for _, e := range entries {
		owner := owners.Of(e.node.Parent)
		h := byOwner[owner]
		if h == nil {
			if h = (&holding{quota: math.MaxUint64}); inBytes {
				h.quota = owners.Limit(owner)
			}
			byOwner[owner], o.holdings = h, append(o.holdings, h)
		}
		h.entries, h.weight = append(h.entries, e), h.weight+o.weigh(e.node.Trash)
	}
	return o
}

// takeWhile offers one entry after the other for as long as more are needed, and returns the IDs of
// those that were taken.
func (o evictionOrder) takeWhile(needed func() bool, take func(entry) bool) (ids []uint64) {
	for len(o.holdings) > 0 && needed() {
		h := slices.MaxFunc(o.holdings, func(a, b *holding) int {
			return cmp.Or(cmp.Compare(a.excess(), b.excess()), cmp.Compare(a.weight, b.weight))
		})
		for taken := false; !taken && len(h.entries) > 0; h.entries = h.entries[1:] {
			if taken = take(h.entries[0]); taken {
				t := h.entries[0].node.Trash
				ids, h.weight = append(ids, t.Id), h.weight-o.weigh(t)
			}
		}
		o.holdings = slices.DeleteFunc(o.holdings, func(h *holding) bool { return len(h.entries) == 0 })
	}
	return ids
}
