package packages

import (
	"context"
	"errors"

	"pstorage/itest/acceptance/trial"
)

type runner struct{ *trial.Env }

// Trials returns the acceptance tests of this package.
func Trials(env *trial.Env) []trial.Trial {
	j := &runner{env}
	both := []string{first, next}
	return []trial.Trial{
		{Name: "packages-deb", Run: j.packagesTrial(Layout{Format: Deb, Versions: both}, (*Site).Life)},
		{Name: "packages-rpm", Run: j.packagesTrial(Layout{Format: RPM, Versions: both}, (*Site).Life)},
		{Name: "packages-release", Run: j.packagesTrial(Layout{Format: Deb, Versions: both}, (*Site).FromRelease)},
		{Name: "packages-host", Run: j.guestHost},
		{Name: "jobs", Run: j.packagesTrial(Layout{Format: Deb, Versions: []string{first}, Disks: 2, Spare: true}, (*Site).Jobs)},
	}
}

// packagesTrial returns a trial that is done on three fresh hosts, with a kind of package.
func (j *runner) packagesTrial(layout Layout, do func(*Site, context.Context) (string, error)) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) {
		site, err := NewSite(ctx, j.Dir, layout)
		if err != nil {
			return "", err
		}
		said, err := do(site, ctx)
		return said, errors.Join(err, site.Close())
	}
}
