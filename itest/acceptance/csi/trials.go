package csi

import (
	"pstorage/itest/acceptance/trial"
)

type runner struct{ *trial.Env }

// Trials returns the acceptance tests of this package.
func Trials(env *trial.Env) []trial.Trial {
	j := &runner{env}
	return []trial.Trial{
		{Name: "csi-sanity", Run: j.csiSanity},
		{Name: "csi-nodes", Run: j.csiNodes},
		{Name: "csi-full", Run: j.csiFull},
		{Name: "guest-csi", Run: j.guestCSI},
	}
}
