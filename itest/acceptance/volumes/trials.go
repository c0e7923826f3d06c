package volumes

import (
	"pstorage/itest/acceptance/trial"
)

type runner struct{ *trial.Env }

// Trials returns the acceptance tests of this package.
func Trials(env *trial.Env) []trial.Trial {
	j := &runner{env}
	return []trial.Trial{
		{Name: "snapshots", Run: j.snapshots},
		{Name: "snapshot-reads", Run: j.snapshotReads},
		{Name: "snapshot-clones", Run: j.snapshotClones},
		{Name: "clone-guests", Run: j.cloneGuests},
		{Name: "lists", Run: j.lists},
		{Name: "api-creations", Run: j.apiCreate},
		{Name: "api-lists", Run: j.apiLists},
		{Name: "api-client", Run: j.apiClient},
		{Name: "limits", Run: j.limits},
		{Name: "limits-mount", Run: j.limitsMount},
		{Name: "limits-cost", Run: j.limitsCost},
		{Name: "limits-backlog", Run: j.limitsBacklog},
	}
}
