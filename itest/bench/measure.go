package main

import (
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"pstorage/admin/size"
	"pstorage/cli/print"
	"pstorage/itest/harness/nbd"
)

// sample is one measurement.
type sample struct {
	perSecond float64
	p50, p99  float64 // microseconds
	cpu       float64 // seconds of the servers' processor time for 100,000 requests
	client    float64 // cores that the load generator used
	rss       uint64
}

// measurer runs a benchmark on a contender.
type measurer func(*contender, benchmark) (sample, error)

// measurements has the samples of each benchmark and contender.
type measurements map[string]map[string][]sample

// closeCall says when a result is close to the expected one, as a fraction of it. Such contenders
// are measured in moreRounds times as many rounds, as single results vary by more than that.
const (
	closeCall  = .1
	moreRounds = 3
)

// measure runs each benchmark on each contender in several rounds, and returns the medians.
func measure(c config, benchmarks []benchmark, contenders []*contender, floors map[string]floor, run measurer) (map[string]map[string]sample, error) {
	all := measurements{}
	for round := range c.rounds {
		for _, w := range benchmarks {
			if !c.only.MatchString(w.name) {
				continue
			}
			if err := all.round(round, w, contenders, run); err != nil {
				return nil, err
			}
		}
	}
	for _, w := range benchmarks {
		near := all.close(w, contenders, floors[w.name])
		if near == 0 {
			continue
		}
		for round := range moreRounds * c.rounds {
			if err := all.round(c.rounds+round, w, contenders[:1+near], run); err != nil {
				return nil, err
			}
		}
	}
	medians := map[string]map[string]sample{}
	for benchmark, by := range all {
		medians[benchmark] = map[string]sample{}
		for who, list := range by {
			medians[benchmark][who] = median(list)
		}
	}
	return medians, nil
}

// round runs a benchmark once on each contender. Each round begins with another contender, as each
// one slows down the next, for instance with pages that the kernel has yet to write.
func (m measurements) round(round int, w benchmark, contenders []*contender, run measurer) error {
	for i := range contenders {
		who := contenders[(round+i)%len(contenders)]
		s, err := run(who, w)
		if err != nil {
			return fmt.Errorf("%s on %s: %w", w.name, who.name, err)
		}
		fmt.Fprintf(os.Stderr, "round %d  %-20s %-12s %s\n", round+1, w.name, who.name, s.line(w))
		if m[w.name] == nil {
			m[w.name] = map[string][]sample{}
		}
		m[w.name][who.name] = append(m[w.name][who.name], s)
	}
	return nil
}

// close returns how many of the other contenders have to be measured in more rounds: with a few
// rounds it is not certain that the first contender reaches the expected multiple of their speed.
func (m measurements) close(w benchmark, contenders []*contender, f floor) (near int) {
	by := m[w.name]
	if by == nil {
		return 0
	}
	for i, times := range [...]float64{f.times, f.third} {
		if times == 0 || i+1 >= len(contenders) {
			continue
		}
		reached := median(by[contenders[0].name]).perSecond / (times * median(by[contenders[i+1].name]).perSecond)
		if math.Abs(reached-1) <= closeCall {
			near = i + 1
		}
	}
	return near
}

func (s sample) line(w benchmark) string {
	return fmt.Sprintf("%8.0f/s %6.0f MB/s  p50 %5.0f us  p99 %6.0f us  %.2f CPU-s/100k", s.perSecond, s.megabytes(w), s.p50, s.p99, s.cpu)
}

func (s sample) megabytes(w benchmark) float64 { return s.perSecond * float64(w.pattern.Size) / 1e6 }

// median returns the median of each figure.
func median(list []sample) sample {
	middle := func(figure func(sample) float64) float64 {
		values := make([]float64, 0, len(list))
		for _, s := range list {
			values = append(values, figure(s))
		}
		slices.Sort(values)
		return values[len(values)/2]
	}
	return sample{
		perSecond: middle(func(s sample) float64 { return s.perSecond }),
		p50:       middle(func(s sample) float64 { return s.p50 }),
		p99:       middle(func(s sample) float64 { return s.p99 }),
		cpu:       middle(func(s sample) float64 { return s.cpu }),
		client:    middle(func(s sample) float64 { return s.client }),
		rss:       uint64(middle(func(s sample) float64 { return float64(s.rss) })),
	}
}

// load measures with the generator that batches its system calls.
func load(c config) func(*contender, benchmark) (sample, error) {
	return func(who *contender, w benchmark) (s sample, err error) {
		before, err := who.usage()
		if err != nil {
			return s, err
		}
		r, err := nbd.Load(who.uri, w.pattern, c.time)
		if err != nil {
			return s, err
		}
		after, err := who.usage()
		if err != nil {
			return s, err
		}
		return sample{
			perSecond: r.PerSecond(), p50: float64(r.Percentile(.5)), p99: float64(r.Percentile(.99)),
			cpu:    (after.CPU - before.CPU).Seconds() * 1e5 / float64(max(r.Ops, 1)),
			client: r.CPU.Seconds() / r.Took.Seconds(), rss: after.RSS,
		}, nil
	}
}

// table prints the medians, one line for each benchmark and contender. Each line has the ratio of
// the first contender to that one, and the expected result. Floors that are no ratios were set on
// another machine: peer is the second contender's result there in the first benchmark, or 0 if
// there are no such floors.
func table(title string, benchmarks []benchmark, contenders []*contender, medians map[string]map[string]sample, floors map[string]floor, peer float64) error {
	fmt.Printf("\n%s\n\n", title)
	speed := 1.0
	if now, ok := medians[benchmarks[0].name]; ok && peer > 0 {
		name := contenders[1].name
		speed = min(1, now[name].perSecond/peer)
		fmt.Printf("Speed of this machine: %.2f of the one that the floors were set on (%s, %s: %.0f/s here, %.0f/s there).\n\n",
			speed, name, benchmarks[0].name, now[name].perSecond, peer)
	}
	var rows [][]string
	for _, w := range benchmarks {
		all, ok := medians[w.name]
		if !ok {
			continue
		}
		ours := all[contenders[0].name]
		for i, who := range contenders {
			s := all[who.name]
			row := []string{w.name, who.name, fmt.Sprintf("%.0f", s.perSecond), fmt.Sprintf("%.0f", s.megabytes(w)),
				fmt.Sprintf("%.0f", s.p50), fmt.Sprintf("%.0f", s.p99),
				fmt.Sprintf("%.3f", s.cpu), fmt.Sprintf("%.2f", s.client), size.Format(s.rss), "", ""}
			if i == 0 {
				row[10] = verdict(w, ours, all[contenders[min(1, len(contenders)-1)].name], floors[w.name], speed)
			} else {
				row[0], row[9] = "", fmt.Sprintf("%.2fx", ours.perSecond/s.perSecond)
				if i == 2 {
					row[10] = verdict(w, ours, s, floor{times: floors[w.name].third}, speed)
				}
			}
			rows = append(rows, row)
		}
	}
	return print.Table(os.Stdout, []string{"WORKLOAD", "SERVER", ">PER S", ">MB/S", ">P50 us",
		">P99 us", ">CPU-S/100K", ">CLIENT", ">RSS", ">RATIO", "FLOOR"}, rows)
}

// verdict compares a result with the expected one. If it is below, verdict also compares it with
// the expected result multiplied by this machine's relative speed.
func verdict(w benchmark, s, other sample, f floor, speed float64) string {
	var parts []string
	check := func(reached float64, format string, value any) { // reached 1: just enough
		word := "ok"
		if reached < 1 {
			word = "MISSED"
			if speed < 1 && reached >= speed {
				word += " (ok for this machine)"
			}
		}
		parts = append(parts, fmt.Sprintf(format, value)+" "+word)
	}
	if f.perSecond > 0 {
		check(s.perSecond/f.perSecond, "%v/s", f.perSecond)
	}
	if f.micros > 0 {
		check(float64(f.micros)/s.p50, "%d us", f.micros)
	}
	if f.mbPerSec > 0 {
		check(s.megabytes(w)/f.mbPerSec, "%v MB/s", f.mbPerSec)
	}
	if f.times > 0 {
		speed = 1 // a ratio holds on any machine
		check(s.perSecond/(f.times*other.perSecond), "%vx", f.times)
	}
	return strings.Join(parts, ", ")
}

// settle lets the machine come to rest after starting servers.
func settle() { time.Sleep(500 * time.Millisecond) }
