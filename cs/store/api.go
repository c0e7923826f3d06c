package store

import (
	"errors"

	"pstorage/cs/chunk"
	"pstorage/cs/pack"
	"pstorage/cs/storeapi"
)

// Errors that callers handle differently, besides those of package storeapi.
var (
	ErrNoAnswer    = errors.New("another replica that may hold the only intact data is not responding")
	ErrUnproven    = errors.New("a block fails its checksum, and no other replica has it")
	ErrLocked      = errors.New("the chunk store is in use by another process")
	ErrFormat      = errors.New("unrecognized chunk store format")
	ErrVersion     = errors.New("the chunk store was written by an incompatible version")
	ErrJournal     = errors.New("the write journal is unusable")
	ErrJournalBusy = errors.New("the write journal is temporarily unavailable")
	ErrNoJournal   = errors.New("the chunk store has no write journal")
	ErrHasJournal  = errors.New("the chunk store already has a write journal")
)

func chunkError(id chunk.ID, err error) error {
	if err == nil {
		return nil
	}
	return &storeapi.ChunkError{ID: id, Err: err}
}

// State is the state of a replica here. Only InSync and Syncing replicas take requests, and only
// InSync ones are a source.
type State uint8

const (
	InSync State = iota + 1
	Syncing
	Stale
)

// UnverifiedCause says what may be wrong with an unverified replica, which was open when its server
// crashed (R6).
type UnverifiedCause uint8

const (
	Sound       UnverifiedCause = iota
	ProcessDied                 // the process was killed: a block may not match its sum
	MachineDied                 // the operating system crashed or lost power: unsynced writes may be missing
	Outdated                    // the store is an old copy, or the replica's record was lost: any write may be missing
)

// Replica is one entry of the inventory.
type Replica struct {
	ID         chunk.ID
	Version    uint64
	State      State
	Unverified UnverifiedCause
	Blocks     uint32        // blocks in the chunk: its size / 4096
	Damaged    bool          // it was found bad
	Unused     bool          // nothing was written to it since it was created empty
	Epoch      uint64        // the highest epoch known of the file
	Layer      uint32        // its last layer
	Pack       pack.Identity // from which it reads absent blocks; zero: none
	Origin     string        // of its file (Preparation.Origin)

	// TornJournal: it is unverified, and the journal ended in an incomplete record. That may have been
	// durable and damaged later, so another replica is the better source.
	TornJournal bool
}

// Preparation asks for a new replica. It is one of
//
//   - a chunk that is just being allocated: InSync, empty;
//   - a chunk that is recreated as lost: InSync, all blocks lost;
//   - a chunk to be rebuilt: Syncing, based on the files that are still here (R7 step 1).
type Preparation struct {
	ID      chunk.ID
	Blocks  uint32
	Layers  []uint32 // the file's layers, bottom first; the last takes writes
	Epoch   uint64   // the file is fenced at this epoch or a higher one
	Version uint64   // the version of the new replica
	State   State
	Lost    bool // all blocks are lost (chunk.Lost), in every layer

	ForDiscard bool // a discard needs the replica, so it may be created in the disk's reserve
	ForWrite   bool // a write waits for the replica, so it enters the activity log at once

	// Origin tells recovered metadata what the file was made from. It is stored for the whole file,
	// before the replica. If it is empty, the stored one stays.
	Origin string
}

// Engine is the set of replicas on one disk. The rules of storeapi.DataPath apply to all of its
// methods. Errors are wrapped with the chunk's name.
type Engine interface {
	storeapi.DataPath

	// Prepare creates replicas, durably. It returns one error for each entry, nil for success.
	// Repeating it does no harm.
	Prepare(chunks []Preparation) []error
	// Pull writes blocks that a rebuild has read from its source into a syncing replica of exactly
	// this version. It skips each block that a client has written since Prepare, which it decides
	// under the replica's lock (R7fresh). codes are as in WriteAtomic, with 0 for absent blocks. below
	// is as in Access: an absent block becomes absent in all of these layers. Pull returns how many
	// bytes of data it has written.
	Pull(id chunk.ID, version uint64, layer, below uint32, off uint32, codes []uint32, data []byte) (written int, err error)
	// SaveCollisions saves, for the administrator, the blocks that a Pull or a WriteAtomic of these
	// codes and data would replace by other data with the same checksum.
	SaveCollisions(id chunk.ID, a storeapi.Access, off uint32, codes []uint32, data []byte) (saved int, err error)
	// Promote syncs a syncing replica of exactly this version, and makes it InSync, durably (R7 step
	// 5). The replica stays open.
	Promote(id chunk.ID, version uint64) error
	// Demote marks replicas stale, durably (R6stale).
	Demote(ids []chunk.ID) error
	// ClearUnverified clears an unverified replica, which becomes the source (R6). It replaces each
	// block that does not verify by the one that other returns, if that verifies. If there is none, it
	// computes a new sum of the data that are there, but only if the block may have been on its way to
	// the disk: in the layers from unflushed on or, if that is 0, in the last layer.
	//
	// After that the replica is in sync, sound, and at this version, durably. If the disk cannot read
	// a block, clearing fails, unless no other replica can be the source (last). Then that block stays
	// as bad as it is.
	ClearUnverified(id chunk.ID, version uint64, unflushed uint32, last bool, other Other) error
	// Remove deletes replicas. It is no error if there are none.
	Remove(ids []chunk.ID) error

	// MarkGone records, durably, that the file's layers from layer up to, but not including, into were
	// merged into that one. They cannot be read or written by themselves any more. Merge moves their
	// blocks.
	MarkGone(file uint64, layer, into uint32) error
	// MarkDiscarded records, durably, that the file's layers from this one on are discarded with all
	// of their data. Merge removes them.
	MarkDiscarded(file uint64, layer uint32) error
	// MarkUnlisted is MarkGone for all layers that the file's ascending list leaves out below its last
	// one.
	MarkUnlisted(file uint64, layers []uint32) error
	// Gone returns the file's layers that are gone.
	Gone(file uint64) LayerSet
	// Unmerged returns the replicas of a file (of all files, for file 0) that Merge can merge: those
	// with a layer in several files, or with a file that is discarded, or gone and not durable.
	// waiting counts those that have to be cleared or rebuilt first. Stale ones do not count.
	Unmerged(file uint64) (ready []chunk.ID, waiting int)
	// Merge merges the layers of a replica that are gone into those that they became a part of, and
	// removes discarded ones. It calls pace before it moves data, and ends if that returns an error.
	// After any error, it may be called again. The other layers of the replica show the same data all
	// the time.
	Merge(id chunk.ID, pace func(bytes int) error) error
	// Reclaimable returns the replicas in which discards have left space that Reclaim can free.
	Reclaimable() []chunk.ID
	// Reclaim frees the space of blocks that were discarded before the call. It calls pace after each
	// range, and ends if that returns an error.
	Reclaim(id chunk.ID, pace func(bytes int) error) error

	// Inventory calls yield for each replica until it returns false.
	Inventory(yield func(Replica) bool)
	// Space returns the size of the disk, the space free for new data (without the reserve), and the
	// space that chunks use, in bytes.
	Space() (total, free, used uint64)
	// Close syncs everything. Chunks that the holder has marked clean are out of the activity log
	// then; open ones stay in it.
	Close() error
}
