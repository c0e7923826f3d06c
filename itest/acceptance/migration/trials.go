package migration

import (
	"pstorage/itest/acceptance/trial"
)

type runner struct{ *trial.Env }

// Trials returns the acceptance tests of this package.
func Trials(env *trial.Env) []trial.Trial {
	j := &runner{env}
	return []trial.Trial{
		{Name: "mount-migration", Run: j.mountMigration},
		{Name: "mount-libvirt", Run: j.mountLibvirt},
		{Name: "live-migration", Run: j.liveMigration},
		{Name: "libvirt-migration", Run: j.libvirtMigration},
		{Name: "vhost-user-blk", Run: j.vhostUserBlk},
		{Name: "frozen-host", Run: j.frozenHost},
	}
}
