package fsm

import (
	"maps"
	"slices"

	"pstorage/meta/chunks/topology"
	"pstorage/meta/fsm/fsmpb"
)

// protection is the part of a policy that decides which failures its data survives.
type protection struct {
	failures int
	domain   int // the index in topology.Domains, which grows with the size of the domain
}

func protectionOf(v *View, file uint64) protection {
	p := v.policy(file, v.node(file))
	return protection{p.Survives(), slices.Index(topology.Domains, p.Domain)}
}

func (p protection) exceeds(other protection) bool {
	return p.failures > other.failures || p.failures > 0 && p.domain > other.domain
}

// ClonesOfWeakerParents returns, in ascending order, the volumes whose attributes specify more
// redundancy than their shared data has. That data keeps the attributes of its own volume.
func ClonesOfWeakerParents(v *View) []uint64 {
	parents := map[uint64]bool{}
	v.eachParent(func(s *fsmpb.Snapshot) { parents[s.File] = true })
	if len(parents) == 0 {
		return nil
	}
	// This bound spares a visit of the clones if a parent is as strong as any volume. Each attribute
	// of a volume comes from the root or from a member of these sets. Replicas count beside an
	// encoding, because a volume can turn that off.
	var best protection
	raise := func(id uint64, n *fsmpb.Node) bool {
		p := protectionOf(v, id)
		best = protection{max(best.failures, p.failures, int(v.policy(id, n).Norm)-1), max(best.domain, p.domain)}
		return true
	}
	raise(Root, v.node(Root))
	v.Each(Attributed, raise)
	v.Each(Encoded, raise)
	clones := map[uint64]bool{}
	for file := range parents {
		have := protectionOf(v, file)
		if !best.exceeds(have) || v.fileCounts(file).Chunks == 0 {
			continue
		}
		for _, volume := range v.dependents(file) {
			if n := v.node(volume); n != nil && n.Trash == nil && n.Deleted == 0 && protectionOf(v, volume).exceeds(have) {
				clones[volume] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(clones))
}
