package backup

import (
	"pstorage/itest/acceptance/trial"
)

type runner struct{ *trial.Env }

// Trials returns the acceptance tests of this package.
func Trials(env *trial.Env) []trial.Trial {
	j := &runner{env}
	return []trial.Trial{
		{Name: "backup-postgres", Run: j.backupPostgres},
		{Name: "backup-speed", Run: j.backupSpeed},
		{Name: "backup-faults", Run: j.backupFaults},
		{Name: "backup-schedules", Run: j.backupSchedules},
		{Name: "import-rbd", Run: j.importRBD},
	}
}
