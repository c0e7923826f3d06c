package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"

	"pstorage/itest/acceptance/alarms"
)

// alarms does maintenance, which must raise no alarm, and then faults, whose causes must be named.
func (j *runner) alarms(ctx context.Context) (said string, err error) {
	match, err := regexp.Compile(j.kinds)
	if err != nil {
		return "", err
	}
	site, err := alarms.NewSite(ctx, j.binary, j.dir)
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
	for _, f := range alarms.Faults {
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
		if tried++; o.Slowest() > alarms.Limit {
			err = errors.Join(err, tooSlow{fmt.Errorf("%s: it took more than %v", f.Name, alarms.Limit)})
		}
	}
	return fmt.Sprintf("%d causes were named within %v, and taken back", tried, alarms.Limit), err
}
