package store

import (
	"cmp"
	"log/slog"

	"pstorage/cs/chunk"
	"pstorage/meta/rules"
)

// DefaultReserve is the part of a disk that is kept free of new data (mds.alloc.fill_margin).
const DefaultReserve = 0.05

// Options of a store. The zero value is usable.
type Options struct {
	// Logger gets messages for the administrator. Nil: no log.
	Logger *slog.Logger
	// Reserve is the part of the disk, 0 to 1, that is kept free of new data. 0: DefaultReserve;
	// negative: none.
	Reserve float64
	// HeldReserve is how many bytes of the reserve a file occupies, so that discards still work when
	// other programs have filled the disk. 0: none.
	HeldReserve int64
	// OnBadReplica is called once for each replica that the store finds bad. corrupt says that data
	// did not match their sum; otherwise the disk has failed. It is called from any goroutine, without
	// locks held, and must not block.
	OnBadReplica func(id chunk.ID, what string, corrupt bool)
	// Replaying is called often during the replay of the write journal, from any goroutine, with the
	// bytes replayed and an estimate of the total. It must not block. If it returns an error, Open
	// fails with that, and the next Open goes on from there. May be nil.
	Replaying func(done, total int64) error
	// OnProgress is called whenever Prepare or Remove has completed a step on the disk, from any
	// goroutine. It must not block. May be nil.
	OnProgress func()
	// InternalJournal is the size in bytes of the journal that a store without one of its own keeps
	// on its disk while it is open. 0: none.
	InternalJournal int64
	// OnJournalDropped is called when the store continues without its failed internal journal. It
	// must not block. May be nil.
	OnJournalDropped func(cause error)
	// MaxFiles is how many chunk files the store keeps open. 0: MostFiles.
	MaxFiles int
	// MaxTableBytes is the memory for block tables. 0: DefaultTableBytes.
	MaxTableBytes int64
	// Packs reads the packs of replicas. Nil: requests that need one fail.
	Packs Packs
	// Bypass, if set by a test, decides whether a write would rather bypass the internal journal.
	Bypass func() bool
	// LeftOut are safety rules that a test leaves out.
	LeftOut rules.Set

	replayBatch int // records in each batch of a replay; 0: the store chooses
	maxSalvaged int // in blocks; 0: maxSalvaged
}

func (o *Options) maxFiles() int { return cmp.Or(o.MaxFiles, MostFiles) }

func (o *Options) progress() {
	if o.OnProgress != nil {
		o.OnProgress()
	}
}

func (o *Options) maxTableBytes() int64 { return cmp.Or(o.MaxTableBytes, DefaultTableBytes) }
