package storeapi

import "pstorage/cs/chunk"

// Written is the outcome of a Write without sync.
type Written struct {
	ID     chunk.ID
	Access Access
	Err    error
	// Durable is set by SyncJournal.
	Durable bool
}

// GroupSyncer is implemented by engines that can make several writes durable at once.
type GroupSyncer interface {
	// SyncJournal syncs the journal, and marks the successful writes for which that is enough. It
	// waits for no replica. The other writes need SyncGroup, which also reports any failure.
	SyncJournal(writes []Written)
	// SyncGroup makes the successful writes as durable as a Write with sync would have, and sets Err
	// where it cannot. Unlike a flush, it does not wait for writes to other chunks.
	SyncGroup(writes []Written)
}
