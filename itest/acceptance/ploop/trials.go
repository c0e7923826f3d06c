package ploop

import (
	"pstorage/itest/acceptance/trial"
)

type runner struct{ *trial.Env }

// Trials returns the acceptance tests of this package.
func Trials(env *trial.Env) []trial.Trial {
	j := &runner{env}
	return []trial.Trial{
		{Name: "guest-ploop", Run: j.guestPloop},
		{Name: "ploop-nfs", Run: j.ploopNFS},
		{Name: "ploop-nfs-moved", Run: j.ploopNFSMoved},
		{Name: "ploop-fio", Run: j.ploopFio},
		{Name: "ploop-power", Run: j.ploopPower},
		{Name: "ploop-libvirt", Run: j.ploopLibvirt},
	}
}
