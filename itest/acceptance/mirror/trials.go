package mirror

import (
	"pstorage/itest/acceptance/trial"
)

type runner struct{ *trial.Env }

// Trials returns the acceptance tests of this package.
func Trials(env *trial.Env) []trial.Trial {
	j := &runner{env}
	return []trial.Trial{
		{Name: "mirror", Run: j.mirror},
		{Name: "mirror-faults", Run: j.mirrorFaults},
	}
}
