package merge

import (
	"fmt"
	"strings"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/health"
)

// stalledAfter is how long a merge waits before it is reported. By then, recovery has normally
// dropped a member that is down.
const stalledAfter = 15 * time.Minute

// obstacle is a server that a merge waits for.
type obstacle struct {
	server uint32
	down   bool // or else its order has failed
	since  time.Time
}

// noteStalled records the jobs that have waited long. Called with mu held.
func (e *Engine) noteStalled() {
	stalled := map[uint64]obstacle{}
	for file, j := range e.jobs {
		if since := j.obstacle.since; !since.IsZero() && time.Since(since) >= stalledAfter {
			stalled[file] = j.obstacle
		}
	}
	e.stalled.Store(&stalled)
}

// Conditions reports the volumes whose deleted snapshots cannot be merged. It is a health.Source,
// which runs in a view and so must not take mu.
func (e *Engine) Conditions(v *fsm.View, add func(health.Condition)) {
	stalled := e.stalled.Load()
	if stalled == nil {
		return
	}
	for file, o := range *stalled {
		if v.Node(file) == nil {
			continue
		}
		c := health.Condition{Code: catalog.MergeStalled, Kind: health.Volume, Object: strings.TrimPrefix(v.Path(v.VolumeOf(file)), "/"),
			What: "{has|have} deleted snapshots that still count toward the snapshot limit, because "}
		if o.down {
			c.What += fmt.Sprintf("chunk server %d is down", o.server)
			c.Advice = fmt.Sprintf(`start the chunk server, or run "pstorage disk remove %d" on its host if its disk is lost`, o.server)
		} else {
			c.What += fmt.Sprintf("chunk server %d fails to merge them", o.server)
			c.Advice = "check the log, the disk and the free space of the chunk server"
		}
		add(c)
	}
}
