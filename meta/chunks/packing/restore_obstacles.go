package packing

import (
	"maps"
	"strings"

	"pstorage/meta/fsm"
	"pstorage/meta/packpb"
)

// failedRestore is the error of a chunk that has not been restored since. One is kept for each
// file, so that the report does not change with every job.
type failedRestore struct {
	index uint32
	err   error
}

// checkRestore fails if the chunk is to be restored, but no job can start.
func (s *subject) checkRestore() error {
	switch {
	case s.recovering() == nil || s.intact:
		return nil
	case !s.closed:
		return errOpen
	case !s.settled:
		return errUnsettled
	}
	return nil
}

// noteRestore records the result of a job. Called with mu held.
func (c *converter) noteRestore(k fsm.ChunkKey, err error) {
	switch known, found := c.failed[k.File]; {
	case found && known.index != k.Index:
	case err == nil:
		delete(c.failed, k.File)
	default:
		c.failed[k.File] = failedRestore{k.Index, err}
	}
}

func (c *converter) forgetEndedRecoveries(v *fsm.View) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.failed, func(file uint64, _ failedRestore) bool { return v.Packs().Usage(file).Recovering == 0 })
}

// restoreObstacle says why the recovery of a file does not finish. It is empty if nothing is known.
func (c *converter) restoreObstacle(file uint64, u *packpb.Usage) string {
	if u.Recovering == 0 {
		return ""
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.progress[file]; p != nil && p.unrestored != nil {
		return p.unrestored.Error()
	}
	if f, found := c.failed[file]; found {
		return "the recovery of packed data is being retried after an error: " + strings.ReplaceAll(f.err.Error(), "\n", "; ")
	}
	return ""
}
