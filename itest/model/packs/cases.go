package packs

// Start is the state of the chunk at the beginning.
type Start uint8

// The starts. Both replicas are in sync in all of them.
const (
	Replicated Start = iota // the replicas have the block
	Packed                  // a pack has the block, and the replicas are empty
	Layered                 // the same, with one value in a snapshot and another above it
	Damaged                 // the replicas have the block, but one has a wrong value that no checksum shows
)

// Bounds says how often each event may happen.
type Bounds struct {
	Start Start

	Writes    uint8 // at most maxWrites
	Packs     uint8 // at most maxPacks
	Unpacks   uint8
	Snapshots uint8 // at most one, and none if the start is Layered
	Deletions uint8 // of the snapshot
	Crashes   uint8 // of the holder
	PowerCuts uint8 // of all machines at once
	Drops     uint8
	Rebuilds  uint8
	Losses    uint8 // of a whole pack; at most one
	Restores  uint8 // of the metadata

	Comparisons uint8 // at most maxComparisons

	Partial bool // writes may cover a part of the block
	Direct  bool // the holder reads from shards
}

// Case has bounds that are small enough to explore all states, and large enough to show the need
// for the named rules.
type Case struct {
	Name   string
	Bounds Bounds
	Needs  []Rule
}

// Cases returns the cases that the tests explore.
func Cases() []Case {
	return []Case{
		{"two packs", Bounds{Writes: 2, Packs: 2}, []Rule{PackClean, PackSeal, PackMembers, PackCombine, PackCommit, PackRetire, PackUnseal}},
		{"a power cut", Bounds{Start: Packed, Writes: 1, Packs: 1, PowerCuts: 1, Partial: true}, []Rule{PackDurable, PackPartial, PackHides}},
		{"direct reads and two holders", Bounds{Start: Packed, Writes: 2, Packs: 1, Crashes: 1, Direct: true}, []Rule{PackWritten, PackActive}},
		{"a snapshot", Bounds{Start: Packed, Writes: 2, Packs: 1, Snapshots: 1, Deletions: 1}, []Rule{PackLayers}},
		{"two packs and a snapshot", Bounds{Writes: 1, Packs: 2, Snapshots: 1}, []Rule{PackAlone}},
		{"a rebuild", Bounds{Start: Packed, Writes: 1, Packs: 1, Drops: 2, Rebuilds: 1, Partial: true}, []Rule{PackPull}},
		{"unpacking and a power cut", Bounds{Start: Layered, Writes: 1, Unpacks: 1, PowerCuts: 1}, []Rule{FillAbsent, FillOrder, FillSync}},
		{"unpacking and a merge", Bounds{Start: Packed, Writes: 1, Unpacks: 1, Snapshots: 1, Deletions: 1}, []Rule{FillMerged}},
		{"unpacking and packing", Bounds{Start: Packed, Writes: 1, Packs: 1, Unpacks: 1, Snapshots: 1}, []Rule{FillPack, FillLayers}},
		{"unpacking and a rebuild", Bounds{Start: Layered, Writes: 1, Unpacks: 1, Drops: 1, Rebuilds: 1, Direct: true}, nil},
		{"a lost pack", Bounds{Start: Packed, Packs: 1, Unpacks: 2, Losses: 1}, []Rule{FillSalvage}},
		{"a lost pack and a rebuild", Bounds{Start: Layered, Writes: 1, Drops: 1, Rebuilds: 1, Losses: 1}, []Rule{PackIndex}},
		{"two comparisons and a new holder", Bounds{Writes: 2, Comparisons: 2, Crashes: 1}, []Rule{PackEqual, PackWatch}},
		{"a comparison and a power cut", Bounds{Start: Packed, Writes: 1, Comparisons: 1, Crashes: 1, PowerCuts: 1}, []Rule{PackSync}},
		{"a comparison and a rebuild", Bounds{Start: Packed, Writes: 1, Comparisons: 1, Crashes: 1, Drops: 1, Rebuilds: 1}, nil},
		{"a comparison and packing", Bounds{Writes: 1, Packs: 1, Comparisons: 1, Crashes: 1}, nil},
		{"a comparison and a merge", Bounds{Start: Packed, Writes: 2, Comparisons: 1, Crashes: 1, Snapshots: 1, Deletions: 1}, nil},
		{"a damaged replica", Bounds{Start: Damaged, Writes: 1, Packs: 2, Unpacks: 1}, []Rule{PackSame, R12verify}},
		{"restored metadata", Bounds{Start: Packed, Writes: 1, Packs: 1, Snapshots: 1, Drops: 1, Restores: 1}, []Rule{PackFound, PackHeard}},
	}
}
