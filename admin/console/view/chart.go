package view

import (
	"fmt"
	"math"
	"strings"
	"time"

	"pstorage/admin/views"
)

// The size of a chart in its own coordinates. The browser stretches it.
const chartWidth, chartHeight = 1000, 100

// Chart shows I/O statistics over time.
type Chart struct {
	Title       string
	Top, Middle string // labels of the scale
	From, To    string
	Peak        string
	Series      []Series
	Steps       []Step
}

// Series is one line of a chart, as paths of SVG.
type Series struct{ Name, Line, Area string }

// Step is a stripe of a chart, with its figures in words.
type Step struct {
	X, Width int
	Text     string
	Tone     string // of the cluster's health then
}

type measure struct {
	name string
	of   func(views.IO) float64
}

// Charts returns those of throughput, IOPS and latency; none if there are too few samples.
func Charts(h *views.History, c Clock) []Chart {
	if h == nil || len(h.Samples) < 2 {
		return nil
	}
	return []Chart{
		newChart(h, c, "Throughput", 1024, func(n float64) string { return Speed(uint64(n)) },
			measure{"read", func(io views.IO) float64 { return float64(io.ReadBytes) }}, measure{"write", func(io views.IO) float64 { return float64(io.WriteBytes) }}),
		newChart(h, c, "IOPS", 1000, Rate,
			measure{"read", func(io views.IO) float64 { return io.Reads }}, measure{"write", func(io views.IO) float64 { return io.Writes }}),
		newChart(h, c, "Latency", 1000, func(ms float64) string { return Latency(ms / 1000) },
			measure{"average", func(io views.IO) float64 { return io.Latency * 1000 }}),
	}
}

func newChart(h *views.History, c Clock, title string, base float64, format func(float64) string, measures ...measure) Chart {
	first, final := h.Samples[0].Start, h.Samples[len(h.Samples)-1].Start
	step := time.Duration(h.Step) * time.Second
	x := func(t time.Time) int {
		return int(math.Round(t.Sub(first).Seconds() / max(final.Sub(first).Seconds(), 1) * chartWidth))
	}
	peak := 0.0
	chart := Chart{Title: title, From: c.When(first), To: c.When(final)}
	for _, s := range h.Samples {
		text := c.When(s.Start)
		for _, m := range measures {
			peak = max(peak, m.of(s.IO))
			text += ", " + m.name + " " + format(m.of(s.IO))
		}
		left, right := max(x(s.Start.Add(-step/2)), 0), min(x(s.Start.Add(step/2)), chartWidth)
		if s.Health != "" {
			text += ", " + s.Health
		}
		chart.Steps = append(chart.Steps, Step{left, right - left, text, Tone(s.Health)})
	}
	top := roundUp(peak, base)
	chart.Top, chart.Middle, chart.Peak = format(top), format(top/2), format(peak)
	for _, m := range measures {
		series := Series{Name: m.name}
		for _, run := range runs(h.Samples, step) {
			var points strings.Builder
			for _, s := range run {
				fmt.Fprintf(&points, "%d %.1f ", x(s.Start), chartHeight*(1-m.of(s.IO)/top))
			}
			series.Line += "M" + points.String() + "h0"
			series.Area += fmt.Sprintf("M%sV%dH%dZ", points.String(), chartHeight, x(run[0].Start))
		}
		chart.Series = append(chart.Series, series)
	}
	return chart
}

// runs splits samples where some are missing: nothing is known of times without a leader.
func runs(samples []views.Sample, step time.Duration) (all [][]views.Sample) {
	begin := 0
	for i := 1; i <= len(samples); i++ {
		if i == len(samples) || samples[i].Start.Sub(samples[i-1].Start) > step {
			all, begin = append(all, samples[begin:i]), i
		}
	}
	return all
}

// roundUp returns a round number, in units that are powers of base, of which the half is round too.
func roundUp(n, base float64) float64 {
	for unit := 1.0; unit < math.MaxUint64; unit *= base {
		for _, round := range []float64{2, 4, 10, 20, 40, 60, 100, 200, 400, 600, base} {
			if n <= round*unit {
				return round * unit
			}
		}
	}
	return n
}
