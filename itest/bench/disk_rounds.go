package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"pstorage/admin/size"
	"pstorage/internal/english"
)

// compare measures the selected rows on all sites, and prints the report.
func compare(ctx context.Context, c config, title string, l layout, rows []row) (err error) {
	if rows = c.selectRows(ctx, rows); len(rows) == 0 {
		return nil
	}
	groups, sites := groupJobs(rows), c.sitesFor(l, rows)
	for _, s := range sites {
		defer func() { err = errors.Join(err, s.close()) }()
		if err := s.start(ctx, c, l, slices.ContainsFunc(rows, func(r row) bool { return r.job.volume == lightVolume })); err != nil {
			return fmt.Errorf("start %s: %w", s.name, err)
		}
	}
	for _, group := range groups {
		if err = deleteTemporary(ctx, sites); err == nil {
			err = measureGroup(ctx, c, group, sites)
		}
		if err != nil {
			break // The rows that are complete are still worth a report.
		}
	}
	if c.password {
		title += "; cluster password"
	}
	fmt.Printf("\n%s; %s volume; medians (and ranges) of %s of %v\n", title, size.Format(uint64(c.size)), english.Count(c.rounds, "round"), c.time)
	for _, r := range rows {
		if rounds, duration := c.schedule(r.job); rounds != c.rounds || duration != c.time {
			fmt.Printf("%s: %s of %v\n", r.name, english.Count(rounds, "round"), duration)
		}
	}
	fmt.Println()
	return errors.Join(err, report(rows, sites))
}

// sitesFor returns the sites that have rows to measure. The binary under test is the first.
func (c config) sitesFor(l layout, rows []row) (sites []*site) {
	add := func(name, binary string, measures func(row) bool) {
		if own := slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return !measures(r) }); len(own) > 0 {
			sites = append(sites, &site{name: name, binary: binary, rows: own})
		}
	}
	add("pstorage", c.binary, func(row) bool { return true })
	add(baselineName, c.baseline, func(row) bool { return c.baseline != "" })
	add(plainName, c.binary, func(r row) bool { return c.password && r.timesPlain > 0 })
	add(rawName, "", func(r row) bool { return l.raw && r.job.volume == mainVolume && r.job.frontEnd == vhostFrontEnd })
	add(cephName, "", func(r row) bool { return l.ceph && r.ceph })
	return sites
}

// deleteTemporary runs between groups, because a deletion takes seconds and disturbs the next run.
func deleteTemporary(ctx context.Context, sites []*site) error {
	var deleting errgroup.Group
	for _, s := range sites {
		deleting.Go(func() error { return s.deleteTemporary(ctx) })
	}
	return deleting.Wait()
}

// selectRows returns the rows that the flags select and that this machine can run.
func (c config) selectRows(ctx context.Context, rows []row) (selected []row) {
	for _, r := range rows {
		if !c.only.MatchString(r.name) {
			continue
		}
		if err := r.job.missing(ctx, c); err != nil {
			fmt.Fprintf(os.Stderr, "left out: %s: %v\n", r.name, err)
			continue
		}
		selected = append(selected, r)
	}
	return selected
}

// groupJobs returns the jobs that the rows need, each once. The jobs of a group are compared with
// each other, so they take turns.
func groupJobs(rows []row) (groups [][]job) {
	for _, r := range rows {
		jobs := []job{r.job}
		if r.reference != (job{}) {
			jobs = []job{r.reference, r.job}
		}
		i := slices.IndexFunc(groups, func(g []job) bool { return g[0] == jobs[0] })
		if i < 0 {
			i, groups = len(groups), append(groups, nil)
		}
		for _, j := range jobs {
			if !slices.Contains(groups[i], j) {
				groups[i] = append(groups[i], j)
			}
		}
	}
	return groups
}

// turn is one run in each round.
type turn struct {
	job  job
	site *site
}

// turnsOf returns the runs of a round.
func turnsOf(group []job, sites []*site) (turns []turn) {
	for _, j := range group {
		for _, s := range sites {
			if slices.ContainsFunc(s.rows, func(r row) bool { return r.job == j || r.reference == j }) {
				turns = append(turns, turn{j, s})
			}
		}
	}
	return turns
}

// schedule returns the number and the length of a job's runs. Each run on the wide volume needs a
// long warm-up, and must last until background syncs have begun.
func (c config) schedule(j job) (rounds int, duration time.Duration) {
	switch {
	case j.long:
		return 1, c.long
	case j.idle: // A longer run would make most chunks active.
		return c.rounds, min(c.time, 1500*time.Millisecond)
	case j.app == pgbenchApp:
		return min(c.rounds, 3), max(c.time, 4*snapshotInterval)
	case j.volume == wideVolume:
		return min(c.rounds, 3), max(c.time, 5*time.Second)
	}
	return c.rounds, c.time
}

// measureGroup runs all rounds of a group. Every other round runs in reverse order, so that a drift
// of the machine's speed favors no site.
func measureGroup(ctx context.Context, c config, group []job, sites []*site) error {
	rounds, _ := c.schedule(group[0])
	turns := turnsOf(group, sites)
	for round := range rounds {
		for _, t := range turns {
			o, err := t.site.measure(ctx, c, t.job)
			if err != nil {
				return fmt.Errorf("%v on %s: %w", t.job, t.site.name, err)
			}
			t.site.outcomes[t.job] = append(t.site.outcomes[t.job], o)
			fmt.Fprintf(os.Stderr, "round %d  %-9s %-36v %v\n", round+1, t.site.name, t.job, o)
		}
		slices.Reverse(turns)
	}
	return nil
}
