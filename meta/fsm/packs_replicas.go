package fsm

import (
	"cmp"

	"pstorage/meta/fsm/fsmpb"
)

// Only the replicas of a packed chunk record which blocks were written since. An encoding with M
// parity shards therefore survives M failures only with M + 1 replicas. The policy adds those that
// the attribute replicas lacks, so no way of getting attributes needs a check.

// ParityLevel is the level from which an encoding adds replicas, and packs outlive their replicas.
const ParityLevel = 14

// Requested returns the number of replicas that the attribute replicas asks for.
func (p Policy) Requested() uint32 { return p.Norm - p.Added }

// coveringParity returns the policy with the replicas that its encoding needs.
func (p Policy) coveringParity() Policy {
	if needed := uint32(p.Scheme().Parity + 1); needed > p.Norm {
		p.Norm, p.Added = needed, needed-p.Norm
	}
	return p
}

// hasFixedReplicas reports whether a volume keeps the number of replicas that it was deleted with.
// Changes of its former directory do not recount its chunks.
func hasFixedReplicas(n *fsmpb.Node) bool { return n.Trash != nil || n.Deleted != 0 }

// addParityReplicas recounts the chunks of the files that get more replicas. The level has just
// reached ParityLevel.
func addParityReplicas(tx *txn) {
	files, before := tx.chunkedFiles(), map[uint64]Policy{}
	for _, file := range files {
		if n := tx.node(file); n != nil {
			p := tx.policy(file, n)
			p.Norm, p.Added = p.Requested(), 0
			before[file] = p
		}
	}
	for _, file := range files {
		old, exists := before[file]
		now := old.coveringParity()
		if !exists || now.Added == 0 {
			continue
		}
		volume := cmp.Or(tx.node(file).ReplacedBy, file)
		if n := tx.node(volume); hasFixedReplicas(n) {
			n.Own = override(n.Own, now.placement())
			tx.putNode(volume, n)
		}
		tx.reweigh(file, old, now)
	}
	clear(tx.policies)
}
