package status

import (
	"slices"
	"strings"

	"pstorage/internal/catalog"
	"pstorage/meta/chunks/balance"
	"pstorage/meta/fsm"
	"pstorage/meta/internal/review"
	"pstorage/meta/monitoring/health"
)

const rebuildPaused = "The rebuild is paused for lack of free space"

// PausedWork reports the background work that leaves the remaining space to clients.
func (m *Monitor) PausedWork(v *fsm.View, add func(health.Condition)) {
	report := func(code catalog.Code, what string) {
		add(health.Condition{Code: code,
			What:   "the remaining free space is kept for clients' writes, which has paused " + what,
			Advice: review.SpaceAdvice(v) + `. The work then resumes by itself. To let it fill the cluster, run "pstorage set-config mds.alloc.headroom=0"`})
	}
	var others []string
	for _, w := range m.Sessions.Claims.Paused() {
		if w == balance.Rebuilding {
			report(catalog.RebuildPaused, string(w))
		} else {
			others = append(others, string(w))
		}
	}
	if len(others) > 0 {
		report(catalog.WorkPaused, strings.Join(others, ", and "))
	}
}

func (j *volumeJudge) isRebuildPaused() bool {
	return slices.Contains(j.sessions.Claims.Paused(), balance.Rebuilding)
}
