package data

import (
	"pstorage/itest/acceptance/trial"
)

type runner struct{ *trial.Env }

// Trials returns the acceptance tests of this package.
func Trials(env *trial.Env) []trial.Trial {
	j := &runner{env}
	return []trial.Trial{
		{Name: "copy", Run: j.copy},
		{Name: "fio", Run: j.fio},
		{Name: "fio-kill", Run: j.fioKill},
		{Name: "crash", Run: j.crash},
		{Name: "faults", Run: j.faults},
		{Name: "power", Run: j.power},
		{Name: "resync", Run: j.resync},
		{Name: "recovery", Run: j.recovery},
		{Name: "durable", Run: j.durable},
		{Name: "cache", Run: j.readCache},
		{Name: "guest-map-cache", Run: j.guestMapCache},
		{Name: "space", Run: j.space},
	}
}
