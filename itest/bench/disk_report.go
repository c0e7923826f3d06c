package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"pstorage/cli/print"
)

const (
	maxFlush  = time.Second
	maxMemory = 400e6
	// tolerance is how much worse than the baseline a figure without a target of its own may be.
	tolerance = .15
)

func report(rows []row, sites []*site) error {
	rows = slices.DeleteFunc(rows, func(r row) bool { return len(sites[0].outcomes[r.job]) == 0 })
	c := comparison{ours: sites[0], others: sites[1:]}
	c.clusters = slices.DeleteFunc(slices.Clone(sites), func(s *site) bool { return s.cluster == nil || s.name == plainName })
	return errors.Join(c.resultTable(rows), c.latencyTable(rows), c.countTable(rows), flushTable(rows, c.clusters), memorySummary(c.clusters))
}

// value returns a row's figure for one run: a latency in milliseconds, MB/s, or IOPS.
func (r row) value(o outcome) float64 {
	rate := o.iops
	if r.withFlush {
		rate = o.flushedIOPS
	}
	switch r.unit() {
	case "ms":
		return p99Millis(o)
	case "MB/s":
		return rate * float64(r.job.block) / 1e6
	}
	return rate
}

func (r row) unit() string {
	switch {
	case r.job.volume == lightVolume:
		return "ms"
	case r.job.app == unpackApp:
		return "files/s"
	case r.job.app == pgbenchApp:
		return "TPS"
	case r.job.block > 8<<10:
		return "MB/s"
	}
	return "IOPS"
}

func p99Millis(o outcome) float64 { return o.p99.Seconds() * 1000 }

// comparison has the sites of a report.
type comparison struct {
	ours     *site
	others   []*site
	clusters []*site // ours, and the baseline if there is one
}

// figures has one figure of a row's runs on each site.
type figures struct {
	ours   series
	others map[string]series // by site name
}

func (c comparison) figures(r row, figure func(outcome) float64) figures {
	f := figures{c.ours.series(r.job, figure), map[string]series{}}
	for _, s := range c.others {
		f.others[s.name] = s.series(r.job, figure)
	}
	return f
}

// to returns our ratios to another site.
func (f figures) to(name string) series { return f.ours.over(f.others[name]) }

func (c comparison) figureHeader() []string {
	header := []string{">PSTORAGE"}
	for _, s := range c.others {
		header = append(header, ">"+strings.ToUpper(s.name), ">TO "+strings.ToUpper(s.name))
	}
	return header
}

func (c comparison) cells(f figures) []string {
	cells := []string{number(f.ours.median())}
	for _, s := range c.others {
		cells = append(cells, number(f.others[s.name].median()), f.to(s.name).withRange())
	}
	return cells
}

func (c comparison) resultTable(rows []row) error {
	var lines [][]string
	for _, r := range rows {
		f := c.figures(r, r.value)
		lines = append(lines, slices.Concat([]string{r.name, r.unit()}, c.cells(f), []string{strings.Join(c.verdicts(r, f), "; "), c.notes(r)}))
	}
	return printUsedColumns(slices.Concat([]string{"CASE", "UNIT"}, c.figureHeader(), []string{"TARGET", "NOTES"}), lines)
}

func (c comparison) latencyTable(rows []row) error {
	var lines [][]string
	for i, r := range rows {
		f, verdict := c.figures(r, p99Millis), ""
		repeated := i > 0 && rows[i-1].job == r.job
		if repeated || r.unit() == "ms" || f.ours.median() == 0 {
			continue
		}
		if ratio := f.to(baselineName).median(); ratio > 0 {
			limit := cmp.Or(r.timesP99, 1+tolerance)
			verdict = judged(fmt.Sprintf("within %vx", limit), ratio <= limit)
		}
		lines = append(lines, slices.Concat([]string{r.name}, c.cells(f), []string{verdict}))
	}
	if len(lines) == 0 {
		return nil
	}
	fmt.Println()
	return printUsedColumns(slices.Concat([]string{"P99 IN MS"}, c.figureHeader(), []string{"TARGET"}), lines)
}

func (c comparison) countTable(rows []row) error {
	header := []string{"COUNTS (BASELINE)"}
	for _, name := range countNames {
		header = append(header, ">"+strings.ToUpper(name))
	}
	var lines [][]string
	for i, r := range rows {
		if i == 0 || rows[i-1].job != r.job {
			cells, verdicts := c.countCells(r)
			lines = append(lines, slices.Concat([]string{r.name}, cells, []string{strings.Join(verdicts, "; ")}))
		}
	}
	fmt.Println()
	return printUsedColumns(append(header, "TARGET"), lines)
}

// countCells returns the medians of a row's counts, and compares them with its limits.
func (c comparison) countCells(r row) (cells, verdicts []string) {
	for i, limit := range r.limits.values() {
		f := c.figures(r, func(o outcome) float64 { return o.values()[i] })
		ours, target := f.ours.median(), fmt.Sprint(limit, " ", countNames[i])
		cells = append(cells, number(ours))
		if baseline := f.others[baselineName].median(); baseline > 0 {
			cells[i] += " (" + number(baseline) + ")"
		}
		switch {
		case limit > 0 && ours == 0:
			verdicts = append(verdicts, target+": not counted")
		case limit > 0:
			verdicts = append(verdicts, judged(target, ours <= limit))
		}
	}
	return cells, verdicts
}

// printUsedColumns prints a table without the columns that have no value.
func printUsedColumns(header []string, lines [][]string) error {
	for column := len(header) - 1; column > 0; column-- {
		if slices.ContainsFunc(lines, func(line []string) bool { return line[column] != "" && line[column] != "-" }) {
			continue
		}
		header = slices.Delete(header, column, column+1)
		for i := range lines {
			lines[i] = slices.Delete(lines[i], column, column+1)
		}
	}
	return print.Table(os.Stdout, header, lines)
}

func number(value float64) string {
	switch {
	case value == 0:
		return "-"
	case value < 10:
		return fmt.Sprintf("%.2f", value)
	case value < 100:
		return fmt.Sprintf("%.1f", value)
	}
	return fmt.Sprintf("%.0f", value)
}

func judged(target string, met bool) string {
	if met {
		return target + ": ok"
	}
	return target + ": MISSED"
}

// verdicts compares a row with each of its targets.
func (c comparison) verdicts(r row, f figures) (list []string) {
	atLeast := func(label string, times float64, ratios series) {
		if times > 0 && len(ratios) > 0 {
			list = append(list, judged(fmt.Sprintf("%vx%s", times, label), ratios.median() >= times))
		}
	}
	own := f.ours.over(c.ours.series(r.reference, r.value))
	if r.job.neighbor != nil {
		met := own.median() <= r.timesReference && worstOf(c.ours.outcomes[r.job]).dropped == 0
		return []string{judged(fmt.Sprintf("within %vx, none dropped", r.timesReference), met)}
	}
	atLeast("", cmp.Or(r.timesBaseline, 1-tolerance), f.to(baselineName))
	atLeast(" plain", r.timesPlain, f.to(plainName))
	atLeast(" "+r.referenceName, r.timesReference, own)
	return list
}

// notes returns the ratio to the row's reference for each cluster.
func (c comparison) notes(r row) string {
	var label string
	var notes []string
	for _, s := range c.clusters {
		switch {
		case worstOf(s.outcomes[r.job]).cutShort:
			notes = append(notes, s.name+" cut short")
		case r.reference != job{}:
			reference := s.series(r.reference, r.value)
			notes = append(notes, fmt.Sprintf("%s of %s", s.series(r.job, r.value).over(reference).withRange(), number(reference.median())))
			label = "to the reference "
		}
	}
	return label + strings.Join(notes, ", ")
}

// worstOf returns the longest flush and the worst state of several runs.
func worstOf(runs []outcome) (worst outcome) {
	for _, o := range runs {
		worst = outcome{flush: max(worst.flush, o.flush), cutShort: worst.cutShort || o.cutShort, observed: worst.worse(o.observed)}
	}
	return worst
}

// flushTable lists the fill, the write cases, and any other case in which something went wrong.
func flushTable(rows []row, clusters []*site) error {
	header := []string{"LONGEST FLUSH"}
	for _, s := range clusters {
		header = append(header, strings.ToUpper(s.name))
	}
	var lines [][]string
	add := func(name string, writes bool, of func(*site) outcome) {
		line, notable := []string{name}, writes
		for _, s := range clusters {
			o, flush := of(s), "-"
			if writes {
				flush = fmt.Sprintf("%.2f s", o.flush.Seconds())
			}
			line, notable = append(line, strings.Join(append([]string{flush}, o.remarks()...), ", ")), notable || len(o.remarks()) > 0
		}
		if ours := of(clusters[0]); notable {
			lines = append(lines, append(line, judged(fmt.Sprintf("under %v, not blocked", maxFlush), ours.flush < maxFlush && len(ours.remarks()) == 0)))
		}
	}
	if len(clusters[0].disks) == 0 { // Slow disks are filled without their delay.
		add("fill", true, func(s *site) outcome { return s.fill })
	}
	for i, r := range rows {
		if i == 0 || rows[i-1].job != r.job {
			add(r.name, r.job.writes() && r.job.app == "" && r.job.frontEnd != iscsiFrontEnd, func(s *site) outcome { return worstOf(s.outcomes[r.job]) })
		}
	}
	fmt.Println()
	return print.Table(os.Stdout, append(header, "TARGET"), lines)
}

func memorySummary(clusters []*site) error {
	fmt.Println()
	return print.List(os.Stdout, []string{"PEAK MEMORY WITH SMALL VOLUMES", ">RSS MB", ">PSS MB", "DURING", "TARGET"}, clusters, func(s *site) []string {
		peak, during := s.fill.observed, "fill"
		for j, runs := range s.outcomes {
			if j.volume == wideVolume { // Its block tables have their own limit.
				continue
			}
			worst := worstOf(runs).observed
			if worst.rss > peak.rss {
				during = j.String()
			}
			peak = peak.worse(worst)
		}
		return []string{s.name, number(float64(peak.rss) / 1e6), number(float64(peak.pss) / 1e6), during,
			judged(fmt.Sprintf("RSS under %v MB", maxMemory/1e6), peak.rss < maxMemory)}
	})
}
