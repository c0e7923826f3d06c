package fsm

import (
	"errors"
	"fmt"
	"slices"

	"pstorage/meta/fsm/fsmpb"
)

// recreateLost gives a chunk new replicas, in which all blocks are lost. It is for a chunk of which
// no good copy can come back, since every server that had it in sync was dropped by force. Old
// copies on other servers are not used for it: their servers set them aside when they remove them.
// This counts as a loss of unflushed writes too (R9loss), and clients send what they sent to the
// old members again (R4acks).
func (tx *txn) recreateLost(k ChunkKey, old *Chunk, ch *fsmpb.Change, p Policy) (Chunk, error) {
	for _, s := range old.Insync {
		if _, err := tx.liveServer(s); !errors.Is(err, ErrDropped) {
			return old.clone(), fmt.Errorf("chunk %d.%d: server %d might still return: %w", k.File, k.Index, s, ErrLastReplica)
		}
	}
	next := old.clone()
	next.Departures = nil
	for _, s := range slices.Concat(old.Insync, old.Syncing) {
		next.leave(s, true)
	}
	for i := range next.Former {
		next.Former[i].Corrupt = true
	}
	if err := tx.enter(k, &next, ch.Recreated); err != nil {
		return old.clone(), err
	}
	next.Version++
	next.Losses++
	tx.putChunk(k, old, &next, p)
	packTable{tx}.strand(k)
	return next, nil
}

// enter makes servers members in sync, whatever they were before.
func (tx *txn) enter(k ChunkKey, c *Chunk, servers []uint32) error {
	if len(servers) > MaxReplicas {
		return fmt.Errorf("chunk %d.%d: %d replicas: %w", k.File, k.Index, len(servers), ErrInvalid)
	}
	for _, s := range servers {
		if _, err := tx.liveServer(s); err != nil {
			return fmt.Errorf("chunk %d.%d: %w", k.File, k.Index, err)
		}
		if i, ok := c.former(s); ok {
			c.Former = slices.Delete(c.Former, i, i+1)
		}
		insert(&c.Insync, s)
	}
	return nil
}
