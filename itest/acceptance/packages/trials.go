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
	return []trial.Trial{
		{Name: "packages-deb", Run: j.packagesTrial(Deb, (*Site).Life)},
		{Name: "packages-rpm", Run: j.packagesTrial(RPM, (*Site).Life)},
		{Name: "packages-release", Run: j.packagesTrial(Deb, (*Site).FromRelease)},
	}
}

// packagesTrial returns a trial that is done on three fresh hosts, with a kind of package.
func (j *runner) packagesTrial(format Format, do func(*Site, context.Context) (string, error)) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) {
		site, err := NewSite(ctx, j.Dir, format)
		if err != nil {
			return "", err
		}
		said, err := do(site, ctx)
		return said, errors.Join(err, site.Close())
	}
}
