package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"pstorage/admin/size"
	"pstorage/itest/harness/workload"
)

// compare measures the selected rows on the binary, the baseline and the raw file, and prints the
// report.
func compare(ctx context.Context, c config, title string, l layout, rows []row) (err error) {
	rows = slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return !c.only.MatchString(r.name) })
	if len(rows) == 0 {
		return nil
	}
	if err := workload.Need("fio"); err != nil {
		fmt.Fprintln(os.Stderr, "left out:", err)
		return nil
	}
	groups := groupJobs(rows)
	sites := []*site{{name: "pstorage", binary: c.binary}}
	if c.baseline != "" {
		sites = append(sites, &site{name: baselineName, binary: c.baseline})
	}
	if l.raw && slices.ContainsFunc(rows, func(r row) bool { return r.job.volume == mainVolume }) {
		sites = append(sites, &site{name: rawName})
	}
	for _, s := range sites {
		defer func() { err = errors.Join(err, s.close()) }()
		if err := s.start(ctx, c, l, slices.ContainsFunc(rows, func(r row) bool { return r.job.volume == lightVolume })); err != nil {
			return fmt.Errorf("start %s: %w", s.name, err)
		}
	}
	for _, group := range groups {
		if err = measureGroup(ctx, c, group, sites); err != nil {
			break // The rows that are complete are still worth a report.
		}
	}
	fmt.Printf("\n%s; %s volume, fio over NBD\n\n", title, size.Format(uint64(c.size)))
	return errors.Join(err, report(rows, sites))
}

// groupJobs returns the jobs that the rows need, each once. The jobs of a group differ only in the
// conditions around them, and take turns.
func groupJobs(rows []row) (groups [][]job) {
	for _, r := range rows {
		for _, j := range []job{r.reference, r.job} {
			i := slices.IndexFunc(groups, func(g []job) bool { return g[0].undisturbed() == j.undisturbed() })
			switch {
			case j == job{}:
			case i < 0:
				groups = append(groups, []job{j})
			case !slices.Contains(groups[i], j):
				groups[i] = append(groups[i], j)
			}
		}
	}
	return groups
}

// measureGroup runs all rounds of a group. Each round begins with another site.
func measureGroup(ctx context.Context, c config, group []job, sites []*site) error {
	rounds := c.rounds
	if group[0].long {
		rounds = 1
	}
	for round := range rounds {
		for _, j := range group {
			for i := range sites {
				s := sites[(round+i)%len(sites)]
				if s.cluster == nil && j.volume != mainVolume {
					continue
				}
				o, err := s.measure(ctx, c, j)
				if err != nil {
					return fmt.Errorf("%v on %s: %w", j, s.name, err)
				}
				s.outcomes[j] = append(s.outcomes[j], o)
				fmt.Fprintf(os.Stderr, "round %d  %-9s %-36v %v\n", round+1, s.name, j, o)
			}
		}
	}
	return nil
}
