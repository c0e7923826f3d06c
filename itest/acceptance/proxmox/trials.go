package proxmox

import (
	"pstorage/itest/acceptance/trial"
)

type runner struct{ *trial.Env }

// Trials returns the acceptance tests of this package.
func Trials(env *trial.Env) []trial.Trial {
	j := &runner{env}
	return []trial.Trial{
		{Name: "proxmox", Run: j.proxmox},
		{Name: "proxmox-kernel", Run: j.proxmoxKernel},
	}
}
