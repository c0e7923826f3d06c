package backup

import (
	"context"
	"errors"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/backups"
	"pstorage/itest/harness/cluster"
)

func (j *runner) backupSchedules(ctx context.Context) (string, error) {
	site, err := backups.NewSite(ctx, j.Binary, j.Dir, cluster.Options{MDS: 3, Servers: 3, Closed: true})
	if err != nil {
		return "", err
	}
	err = site.Schedules(ctx, j.Seed, trial.PrintDetail)
	return "the schedule made correct backups through every fault", errors.Join(err, site.Stop())
}
