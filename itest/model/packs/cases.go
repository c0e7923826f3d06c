package packs

// Start is the state of the chunk at the beginning.
type Start uint8

// The starts. Both replicas are in sync in all of them.
const (
	Replicated Start = iota // the replicas have the block
	Packed                  // a pack has the block, and the replicas are empty
	Layered                 // the same, with one value in a snapshot and another above it
)

// Bounds says how often each event may happen.
type Bounds struct {
	Start Start

	Writes    uint8 // at most maxWrites
	Seals     uint8 // at most maxSeals
	Unpacks   uint8 // packs that are released after unpacking
	Snapshots uint8 // at most one, and none if the start is Layered
	Deletions uint8 // of the snapshot
	Crashes   uint8 // of the holder
	PowerCuts uint8 // of all machines at once
	Drops     uint8
	Rebuilds  uint8
	Recreates uint8 // losses of all replicas
	Restores  uint8 // of the metadata, from a copy that is made at any earlier time
	Miscodes  uint8 // packs whose bytes are wrong although their checksums match

	OldClient bool // the holder does not know packs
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
		{"two seals", Bounds{Writes: 2, Seals: 2},
			[]Rule{PackSeal, PackVersion, PackCombine, PackCommit, PackRecord, PackOnce, PackSweep, PackMissing}},
		{"a power cut and a wrong pack", Bounds{Start: Packed, Writes: 1, Seals: 1, PowerCuts: 1, Miscodes: 1}, []Rule{PackDurable, PackVerify}},
		{"two holders", Bounds{Writes: 2, Seals: 1, Crashes: 1, Drops: 1}, nil},
		{"an old client", Bounds{Writes: 1, Seals: 1, Unpacks: 1, OldClient: true}, []Rule{PackClients}},
		{"a snapshot", Bounds{Start: Packed, Writes: 2, Seals: 1, Snapshots: 1, Deletions: 1}, []Rule{PackLayers, PackGone}},
		{"a rebuild", Bounds{Writes: 1, Seals: 1, Drops: 2, Rebuilds: 1}, []Rule{PackPrepare, PackPull}},
		{"unpacking and a power cut", Bounds{Start: Layered, Writes: 1, Unpacks: 1, PowerCuts: 1},
			[]Rule{FillAbsent, FillOrder, FillSync, FillAll, PackForget}},
		{"unpacking and two holders", Bounds{Start: Layered, Writes: 1, Unpacks: 1, Crashes: 1, Deletions: 1}, []Rule{PackReconcile}},
		{"unpacking and a snapshot", Bounds{Start: Packed, Writes: 1, Unpacks: 1, Snapshots: 1, Deletions: 1, PowerCuts: 1}, []Rule{FillSpan}},
		{"unpacking and a seal", Bounds{Start: Packed, Writes: 1, Seals: 1, Unpacks: 1}, []Rule{FillVersion}},
		{"unpacking and a rebuild", Bounds{Start: Layered, Writes: 1, Unpacks: 1, Drops: 1, Rebuilds: 1}, nil},
		{"lost replicas", Bounds{Start: Layered, Writes: 1, Seals: 1, Unpacks: 1, Recreates: 1}, []Rule{PackLost}},
		{"restored metadata", Bounds{Start: Packed, Writes: 1, Seals: 1, Drops: 1, Restores: 1}, []Rule{PackRetire, PackFound, PackResume}},
		{"restored metadata and unpacking", Bounds{Start: Packed, Writes: 1, Unpacks: 1, PowerCuts: 1, Restores: 1}, nil},
		{"restored metadata and a rebuild", Bounds{Start: Packed, Seals: 1, Drops: 1, Rebuilds: 1, Restores: 1}, nil},
	}
}
