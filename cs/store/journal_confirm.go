package store

import (
	"time"

	"pstorage/internal/retry"
)

// confirmDelay is how long the journal must go without a sync before its header records how far it
// is durable. While syncs follow each other, later records show that.
const confirmDelay = 100 * time.Millisecond

// confirmLoop confirms the last sync of each burst. It has its own goroutine because a checkpoint
// can take many seconds.
func (s *Store) confirmLoop() {
	k := s.checkpointer
	for {
		select {
		case <-k.synced:
		case <-k.quit:
			return
		}
		for busy := true; busy; {
			retry.Wait(k.quit, confirmDelay)
			select {
			case <-k.quit:
				return
			case <-k.synced:
			default:
				busy = false
			}
		}
		_ = s.journal.Confirm() // the journal reports its own failure
	}
}
