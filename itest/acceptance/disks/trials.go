package disks

import (
	"pstorage/itest/acceptance/trial"
)

type runner struct{ *trial.Env }

// Trials returns the acceptance tests of this package.
func Trials(env *trial.Env) []trial.Trial {
	j := &runner{env}
	return []trial.Trial{
		{Name: "hwflush", Run: j.hwflush},
		{Name: "hotplug", Run: j.hotplug},
		{Name: "encryption", Run: j.encryption},
		{Name: "encrypted-setup", Run: j.encryptedSetup},
	}
}
