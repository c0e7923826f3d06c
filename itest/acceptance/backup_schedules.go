package main

import (
	"context"
	"errors"

	"pstorage/itest/harness/backups"
	"pstorage/itest/harness/cluster"
)

func (j *runner) backupSchedules(ctx context.Context) (string, error) {
	site, err := backups.NewSite(ctx, j.binary, j.dir, cluster.Options{MDS: 3, Servers: 3, Closed: true})
	if err != nil {
		return "", err
	}
	err = site.Schedules(ctx, j.seed, printDetail)
	return "the schedule kept one correct backup through every fault", errors.Join(err, site.Stop())
}
