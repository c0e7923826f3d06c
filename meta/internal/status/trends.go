package status

import (
	"fmt"
	"regexp"
	"strconv"

	"pstorage/internal/english"
	"pstorage/meta/chunks/recovery"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
)

// In percent of the chunk servers' space.
const (
	// fillStep is the distance between the levels that are events when the cluster fills.
	fillStep = 10
	// fillSlack is how far below a level it has to be emptied until that is an event again.
	fillSlack = 2
	// fillWarning is the level from which on these events are warnings.
	fillWarning = 80
)

// percentage finds the level in a cluster-filled event of any version. A new leader continues
// from it.
var percentage = regexp.MustCompile(`\d+`)

// Trends reports how the cluster fills, and when it begins and ends to rebuild replicas. It is
// not safe for concurrent use.
type Trends struct {
	filled        int // the last level that was reported
	replicating   bool
	lacking, made uint64 // at the last look: chunks that lacked replicas, and replicas made so far
	madeBefore    uint64 // at the look before that
}

// Recall reads from the log of events what earlier leaders have reported.
func (t *Trends) Recall(v *fsm.View) error {
	var knowsFill, knowsReplication bool
	v.LastEvents(func(e *fsmpb.Event) bool {
		switch {
		case e.Code == "cluster-filled" && !knowsFill:
			level, err := strconv.Atoi(percentage.FindString(e.Message))
			knowsFill, t.filled = err == nil, level/fillStep*fillStep
		case (e.Code == "replication-started" || e.Code == "replication-completed") && !knowsReplication:
			knowsReplication, t.replicating = true, e.Code == "replication-started"
		}
		return !knowsFill || !knowsReplication
	})
	return nil
}

// Fill reports the level of the disks. It is unknown while servers are down.
func (t *Trends) Fill(servers []*metapb.Server, report func(events.Event)) {
	for _, s := range servers {
		if s.State == metapb.Server_INACTIVE || s.State == metapb.Server_ACTIVE && s.SpaceTotal == 0 {
			return
		}
	}
	total, free := metapb.SpaceOf(servers)
	if total == 0 {
		return
	}
	percent := int(100 * (1 - float64(free)/float64(total)))
	if percent < t.filled+fillStep && percent >= t.filled-fillSlack {
		return
	}
	e := events.Event{Code: "cluster-filled", What: fmt.Sprintf("the cluster is %d%% full", percent)}
	if percent >= fillWarning && percent > t.filled {
		e.Severity = events.Warning
	}
	t.filled = percent / fillStep * fillStep
	report(e)
}

// Replication reports that missing replicas are being made, and that none is missing any more.
// lacking is how many chunks lack some now. A rebuild may begin and end between two looks. p is
// newer than lacking, so a replica may count as made one look before its chunk counts as whole.
func (t *Trends) Replication(p recovery.Progress, lacking uint64, report func(events.Event)) {
	if !t.replicating && (p.Rebuilding > 0 || lacking < t.lacking && p.MadeReplicas > t.madeBefore) {
		t.replicating = true
		report(events.Event{Code: "replication-started", What: "replication started for " + english.Count(max(lacking, t.lacking), "chunk")})
	}
	if t.replicating && p.Rebuilding == 0 && lacking == 0 {
		t.replicating = false
		report(events.Event{Code: "replication-completed", What: "replication completed"})
	}
	t.lacking, t.made, t.madeBefore = lacking, p.MadeReplicas, t.made
}
