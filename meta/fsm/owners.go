package fsm

import (
	"math"

	"pstorage/meta/fsm/fsmpb"
)

// Owners finds the tenants of directories within one view.
type Owners struct {
	view  *View
	known map[uint64]uint64
}

// NewOwners reads the directories of the confined tokens.
func NewOwners(v *View) Owners {
	o := Owners{v, map[uint64]uint64{Root: Root}}
	for _, t := range v.APITokens() {
		if id, _, err := v.find(t.Directory); t.Directory != "" && err == nil {
			o.known[id] = id
		}
	}
	return o
}

// Of returns the nearest directory at or above one that has a quota or a confined token, or Root.
func (o Owners) Of(directory uint64) uint64 {
	owner, known := o.known[directory]
	if known {
		return owner
	}
	switch n := o.view.node(directory); {
	case n == nil:
		owner = Root
	case n.Quota != nil:
		owner = directory
	default:
		owner = o.Of(n.Parent)
	}
	o.known[directory] = owner
	return owner
}

// Limit returns the tightest quota at or above a directory, other than that of the root.
func (o Owners) Limit(directory uint64) uint64 {
	limit := uint64(math.MaxUint64)
	o.view.limits(directory, func(id uint64, n *fsmpb.Node) bool {
		if id != Root {
			limit = min(limit, n.Quota.Limit)
		}
		return true
	})
	return limit
}
