package main

import (
	"context"
	"errors"

	"pstorage/itest/acceptance/packages"
)

// packagesTrial returns a trial that is done on three fresh hosts, with a kind of package.
func packagesTrial(format packages.Format, do func(*packages.Site, context.Context) (string, error)) func(*runner, context.Context) (string, error) {
	return func(j *runner, ctx context.Context) (string, error) {
		site, err := packages.NewSite(ctx, j.dir, format)
		if err != nil {
			return "", err
		}
		said, err := do(site, ctx)
		return said, errors.Join(err, site.Close())
	}
}

var (
	packagesDeb     = packagesTrial(packages.Deb, (*packages.Site).Life)
	packagesRPM     = packagesTrial(packages.RPM, (*packages.Site).Life)
	packagesRelease = packagesTrial(packages.Deb, (*packages.Site).FromRelease)
)
