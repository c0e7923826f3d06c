package fsm

import (
	"maps"
	"slices"

	"pstorage/meta/fsm/fsmpb"
)

// A volume's data generation rises whenever the volume may read differently although nothing was
// written: after an upgrade from a version that mistook checksums for identity, after diverged
// blocks are resolved, and after mds-recover. The layers do not show such changes, so a backup or a
// mirror must not build on a copy from another generation (R22base).

// dataGenerationKey repeats scrubpb.State.Generation, which every lookup needs. Part of the format.
var dataGenerationKey = []byte("data-generation")

// upgradedGeneration is the first generation of a cluster that was created below scrubLevel.
const upgradedGeneration = 1

func (tx *txn) dataGeneration(n *fsmpb.Node) uint64 {
	if tx.level() < scrubLevel {
		return upgradedGeneration
	}
	if n.ReplacedBy != 0 {
		n = tx.node(n.ReplacedBy)
	}
	return number(tx.cluster.Get(dataGenerationKey)) + n.GetRepairs()
}

// Dependents returns every volume that reads from a file, its own included, in ascending order.
func (v *View) Dependents(file uint64) []uint64 { return v.dependents(file) }

func (tx *txn) dependents(file uint64) []uint64 {
	volumes := map[uint64]bool{}
	for files := []uint64{file}; len(files) > 0; files = files[1:] {
		volumes[tx.volumeOf(files[0])] = true
		for _, s := range tx.snapshotsOf(files[0]) {
			files = append(files, tx.childrenOf(s.Id)...)
		}
	}
	return slices.Sorted(maps.Keys(volumes))
}

// raiseDataGeneration raises the generation of every volume that reads from a file.
func (tx *txn) raiseDataGeneration(file uint64) {
	for _, id := range tx.dependents(file) {
		n := tx.node(id)
		n.Repairs++
		tx.putNode(id, n)
	}
}
