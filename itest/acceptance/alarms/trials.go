package alarms

import (
	"context"
	"errors"
	"fmt"
	"regexp"

	"pstorage/itest/acceptance/trial"
)

type runner struct{ *trial.Env }

// Trials returns the acceptance tests of this package.
func Trials(env *trial.Env) []trial.Trial {
	j := &runner{env}
	return []trial.Trial{
		{Name: "alarms", Run: j.alarms},
	}
}

// alarms does maintenance, which must raise no alarm, and then faults, whose causes must be named.
func (j *runner) alarms(ctx context.Context) (said string, err error) {
	match, err := regexp.Compile(j.Kinds)
	if err != nil {
		return "", err
	}
	site, err := NewSite(ctx, j.Binary, j.Dir)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, site.Close()) }()
	if match.MatchString("maintenance") {
		log, err := site.Maintain(ctx)
		if err != nil {
			return "", err
		}
		fmt.Printf("      maintenance: no alarm\n%s", log)
	}
	tried := 0
	for _, f := range Faults {
		if !match.MatchString(f.Name) {
			continue
		}
		o, failed := site.Try(ctx, f)
		if failed != nil {
			fmt.Printf("      %s: %v\n", f.Name, failed)
			err = errors.Join(err, fmt.Errorf("%s: see above", f.Name))
			continue
		}
		fmt.Printf("      %s: %v\n", f.Name, o)
		if tried++; o.Slowest() > Limit {
			err = errors.Join(err, trial.TooSlow{Err: fmt.Errorf("%s: it took more than %v", f.Name, Limit)})
		}
	}
	return fmt.Sprintf("%d causes were named within %v, and taken back", tried, Limit), err
}
