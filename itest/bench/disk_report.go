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
	maxMemory = 300e6
)

func report(rows []row, sites []*site) error {
	rows = slices.DeleteFunc(rows, func(r row) bool { return len(sites[0].outcomes[r.job]) == 0 })
	clusters := slices.DeleteFunc(slices.Clone(sites), func(s *site) bool { return s.cluster == nil })
	return errors.Join(resultTable(rows, sites), flushTable(rows, clusters), memorySummary(clusters))
}

// value returns a row's figure for one run: a latency in milliseconds, MB/s, or IOPS.
func (r row) value(o outcome) float64 {
	rate := o.iops
	if r.withFlush {
		rate = o.flushedIOPS
	}
	switch r.unit() {
	case "ms":
		return o.p99.Seconds() * 1000
	case "MB/s":
		return rate * float64(r.job.block) / 1e6
	}
	return rate
}

func (r row) unit() string {
	switch {
	case r.job.volume == lightVolume:
		return "ms"
	case r.job.block > 4<<10:
		return "MB/s"
	}
	return "IOPS"
}

// median returns the median of a figure over the runs of a job, or 0 if there were none.
func (s *site) median(j job, figure func(outcome) float64) float64 {
	var values []float64
	for _, o := range s.outcomes[j] {
		values = append(values, figure(o))
	}
	if len(values) == 0 {
		return 0
	}
	slices.Sort(values)
	return (values[len(values)/2] + values[(len(values)-1)/2]) / 2
}

func resultTable(rows []row, sites []*site) error {
	header := []string{"CASE", "UNIT"}
	for _, s := range sites {
		header = append(header, ">"+strings.ToUpper(s.name))
	}
	for _, s := range sites[1:] {
		header = append(header, ">/"+strings.ToUpper(s.name))
	}
	return print.List(os.Stdout, append(header, "TARGET", "NOTES"), rows, func(r row) []string {
		cells, ratios := []string{r.name, r.unit()}, map[string]float64{}
		for _, s := range sites {
			cells = append(cells, number(s.median(r.job, r.value)))
		}
		for _, s := range sites[1:] {
			if theirs := s.median(r.job, r.value); theirs > 0 {
				ratios[s.name] = sites[0].median(r.job, r.value) / theirs
			}
			cells = append(cells, number(ratios[s.name]))
		}
		return append(cells, r.verdict(sites[0], ratios), r.notes(sites))
	})
}

func number(value float64) string {
	switch {
	case value == 0:
		return "-"
	case value < 10:
		return fmt.Sprintf("%.2f", value)
	}
	return fmt.Sprintf("%.0f", value)
}

func judged(target string, met bool) string {
	if met {
		return target + ": ok"
	}
	return target + ": MISSED"
}

// verdict compares a row with its target. ratios has the ratio to each other site.
func (r row) verdict(ours *site, ratios map[string]float64) string {
	own, times := ours.median(r.job, r.value)/ours.median(r.reference, r.value), cmp.Or(r.timesBaseline, 1)
	switch {
	case r.job.neighbor != nil:
		return judged(fmt.Sprintf("within %vx, none dropped", r.timesReference), own <= r.timesReference && worstOf(ours.outcomes[r.job]).dropped == 0)
	case r.timesReference > 0:
		return judged(fmt.Sprintf("%vx %s", r.timesReference, cmp.Or(r.referenceName, "overwrites")), own >= r.timesReference)
	case ratios[baselineName] == 0:
		return ""
	case r.timesRaw > 0:
		return judged(fmt.Sprintf("%vx or %vx raw", times, r.timesRaw), ratios[baselineName] >= times || ratios[rawName] >= r.timesRaw)
	}
	return judged(fmt.Sprintf("%vx", times), ratios[baselineName] >= times)
}

// notes returns the ratio to the row's reference, or else the disk reads, for each cluster.
func (r row) notes(sites []*site) string {
	var label string
	var figures []string
	for _, s := range sites {
		switch {
		case s.cluster == nil:
		case worstOf(s.outcomes[r.job]).cutShort:
			figures = append(figures, s.name+" cut short")
		case r.reference != job{}:
			reference := s.median(r.reference, r.value)
			label, figures = "", append(figures, fmt.Sprintf("%.2fx the reference of %s", s.median(r.job, r.value)/reference, number(reference)))
		case !r.job.writes():
			label, figures = "disk bytes per byte ", append(figures, fmt.Sprintf("%.2f", s.median(r.job, func(o outcome) float64 { return o.diskReads })))
		}
	}
	return label + strings.Join(figures, ", ")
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
			add(r.name, r.job.writes(), func(s *site) outcome { return worstOf(s.outcomes[r.job]) })
		}
	}
	fmt.Println()
	return print.Table(os.Stdout, append(header, "TARGET"), lines)
}

func memorySummary(clusters []*site) error {
	fmt.Println()
	return print.List(os.Stdout, []string{"PEAK MEMORY OF ALL DAEMONS", ">RSS MB", ">PSS MB", "TARGET"}, clusters, func(s *site) []string {
		peak := s.fill.observed
		for _, runs := range s.outcomes {
			peak = peak.worse(worstOf(runs).observed)
		}
		return []string{s.name, number(float64(peak.rss) / 1e6), number(float64(peak.pss) / 1e6),
			judged(fmt.Sprintf("RSS under %v MB", maxMemory/1e6), peak.rss < maxMemory)}
	})
}
