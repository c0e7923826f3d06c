package storeapi

import "pstorage/cs/chunk"

// Written is the outcome of a Write without sync.
type Written struct {
	ID     chunk.ID
	Access Access
	Err    error
}

// GroupSyncer is implemented by engines that can make several writes durable at once.
type GroupSyncer interface {
	// SyncGroup makes the successful writes as durable as a Write with sync would have, and sets Err
	// where it cannot. Unlike a flush, it does not wait for writes to other chunks.
	SyncGroup(writes []Written)
}
