package fsm

import (
	"cmp"

	"pstorage/meta/fsm/fsmpb"
)

// File is a file or directory with the attributes that hold for it.
type File struct {
	ID     uint64
	Path   string
	Node   *fsmpb.Node
	Policy Policy
	Counts Counts
	Parent *ParentSnapshot // nil: the file is no clone
	// Snapshots is the number of the volume's snapshots, those being deleted included.
	Snapshots int
	Serving   Serving
	UUID      []byte  // of a volume
	Serial    []byte  // its SCSI serial number; empty: clients derive it
	Quotas    []Quota // of the file and of the directories above it, the nearest first
	// DataGeneration rises when the volume may read differently without a write.
	DataGeneration uint64
	// EarlierChunks counts the chunks of the volume's retired states that hold data of the volume or
	// its snapshots.
	EarlierChunks uint64
}

// Used returns the bytes of the file's chunks, including those from before rollbacks.
func (f *File) Used() uint64 {
	return min((f.Counts.Chunks+f.EarlierChunks)*f.Policy.ChunkSize, f.Node.Size)
}

// ParentSnapshot is the snapshot that a clone reads from, with the path of its file.
type ParentSnapshot struct {
	*fsmpb.Snapshot
	Path string
}

// Identity is the number by which users identify the volume. It stays the same when another file
// gets the volume's name.
func (f *File) Identity() uint64 { return cmp.Or(f.Node.Identity, f.ID) }

// Reconciled tells whether rebuilds of the file's chunks may begin (R7): the last client that got
// the lease has fenced and reconciled. Whether it is still alive does not matter, since the next
// one does so again.
func (f *File) Reconciled() bool { return f.Node.ReconciledEpoch == f.Node.Epoch }

// Blocks is the number of 4 KiB blocks of a chunk.
func (f *File) Blocks() uint32 { return uint32(f.Policy.ChunkSize / 4096) }

// BlocksIn returns the number of blocks of a chunk that begin before the file's end.
func (f *File) BlocksIn(index uint32) uint64 {
	return min(uint64(f.Blocks()), (f.Node.Size-uint64(index)*f.Policy.ChunkSize+4095)/4096)
}

// Outcome of a change of one chunk.
type Outcome struct {
	Key    ChunkKey
	Before Chunk
	Chunk  Chunk // as it is now
	Err    error // nil: changed
}

// Altered is the result of Alter and Allocate: one outcome per change, in order.
type Altered struct{ Outcomes []Outcome }

// Granted is the result of Grant.
type Granted struct {
	File     *File
	Ended    []Outcome // rebuilds that the grant has ended
	WasClean bool      // the last holder had closed the file cleanly
}

// Taken is the result of TakeSnapshots: the snapshots, whether taken now or by an earlier call, and
// the present files, in the order of the command.
type Taken struct {
	Snapshots []*fsmpb.Snapshot
	Files     []*File
}
