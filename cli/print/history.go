package print

import (
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"pstorage/admin/size"
	"pstorage/admin/views"
)

// forecastText returns the forecast as a sentence.
func forecastText(f *views.Forecast) string {
	switch {
	case f == nil:
		return "Forecast: available after one hour of stable, fully replicated operation"
	case f.PerDay < 0:
		return fmt.Sprintf("Forecast: usage is falling by %s per day", size.Format(uint64(-f.PerDay)))
	case f.Full.IsZero():
		return fmt.Sprintf("Forecast: usage is growing by %s per day; not full within ten years", size.Format(uint64(f.PerDay)))
	}
	left := f.Full.Sub(now())
	within := fmt.Sprintf("%.0f days", left.Hours()/24)
	if left < 48*time.Hour {
		within = views.Age(left)
	}
	return fmt.Sprintf("Forecast: usage is growing by %s per day; full in %s, on %s", size.Format(uint64(f.PerDay)), within, f.Full.Local().Format(time.DateOnly))
}

// HistoryText writes a line for each step, and the forecast.
func HistoryText(w io.Writer, h *views.History) error {
	var rows [][]string
	for _, s := range h.Samples {
		row := []string{s.Start.Local().Format("Jan _2 15:04"), s.Health, fmt.Sprintf("%d of %d", s.ServersUp, s.Servers)}
		row = append(row, views.Map(ioCells(&s.IO), func(c Cell) string { return c.Text })...)
		slowest, free := unknown.Text, unknown.Text
		if s.Slowest != nil {
			slowest = fmt.Sprintf("%d: %s", s.Slowest.ID, milliseconds(s.Slowest.Latency))
		}
		if s.Allocatable != nil {
			free = size.Format(s.Allocatable.Free)
		}
		rows = append(rows, append(row, slowest, free, strings.Join(s.Conditions, " ")))
	}
	header := []string{"TIME", "STATE", ">CS"}
	for _, c := range ioColumns {
		header = append(header, c.Title)
	}
	if err := Table(w, append(header, "SLOWEST(ms)", ">ALLOCATABLE", "CONDITIONS"), rows); err != nil {
		return err
	}
	_, err := fmt.Fprintf(w, "\n%s\n", forecastText(h.Forecast))
	return err
}

// GraphSteps is how many steps the graphs have room for on a screen of 80 columns. A day in steps
// of half an hour touches so many.
const GraphSteps = 49

// HistoryBlock is the name of the table of graphs.
const HistoryBlock = "history"

// bars are the heights of a graph, from 0 on.
var bars = []rune("▁▂▃▄▅▆▇█")

// figure is a row of graphs.
type figure struct {
	name   string
	of     func(views.Sample) float64
	format func(float64) string
}

func formatBytes(n float64) string { return size.Format(uint64(n)) }
func formatCount(n float64) string { return fmt.Sprintf("%.0f", n) }

var figures = []figure{
	{"read/s", func(s views.Sample) float64 { return float64(s.IO.ReadBytes) }, formatBytes},
	{"write/s", func(s views.Sample) float64 { return float64(s.IO.WriteBytes) }, formatBytes},
	{"requests/s", func(s views.Sample) float64 { return s.IO.Reads + s.IO.Writes + s.IO.Flushes }, formatCount},
	{"latency(ms)", func(s views.Sample) float64 { return s.IO.Latency }, milliseconds},
	{"longest(ms)", func(s views.Sample) float64 { return s.IO.LatencyMax }, milliseconds},
	{"recovery/s", func(s views.Sample) float64 { return float64(s.Recovery) }, formatBytes},
	{"allocatable", func(s views.Sample) float64 {
		if s.Allocatable == nil {
			return 0
		}
		return float64(s.Allocatable.Free)
	}, formatBytes},
}

// historyBlock draws the last day, with a character for each step.
func historyBlock(s views.Status) Block {
	h := s.History
	if h == nil || len(h.Samples) == 0 || h.Step == 0 {
		return Block{Name: HistoryBlock, Columns: []Column{{"HISTORY", 0}},
			Rows: []Row{{Cells: []Cell{label("no history yet")}}}}
	}
	span := fmt.Sprintf("since %s, in steps of %d min", shortTime(h.Samples[0].Start, now()), h.Step/60)
	b := Block{Name: HistoryBlock, Note: forecastText(h.Forecast),
		Columns: []Column{{"HISTORY", 0}, {">LAST", 1}, {">MAX", 0}, {span, 0}}, Rows: []Row{stateRow(h)}}
	for _, f := range figures {
		b.Rows = append(b.Rows, figureRow(h, f))
	}
	return b
}

// stateRow has a dot for a healthy step, and else the first letter of its state.
func stateRow(h *views.History) Row {
	row := Row{}
	graph := graph(h, func(s views.Sample) rune {
		switch {
		case s.Health != "healthy" && s.Health != "":
			row.Level = max(row.Level, levelOf(s.Health))
			return rune(strings.ToUpper(s.Health)[0])
		case len(s.Conditions) > 0:
			return 'w'
		}
		return '.'
	})
	row.Cells = []Cell{label("state"), label(h.Samples[len(h.Samples)-1].Health), label(""), graph}
	return row
}

func figureRow(h *views.History, f figure) Row {
	peak := 0.0
	for _, s := range h.Samples {
		peak = max(peak, f.of(s))
	}
	graph := graph(h, func(s views.Sample) rune {
		if peak == 0 {
			return bars[0]
		}
		return bars[int(math.Round(f.of(s)/peak*float64(len(bars)-1)))]
	})
	return Row{Cells: []Cell{label(f.name), label(f.format(f.of(h.Samples[len(h.Samples)-1]))), label(f.format(peak)), graph}}
}

// graph returns a character for each step, and a blank for each one without a sample.
func graph(h *views.History, char func(views.Sample) rune) Cell {
	var line []rune
	for _, s := range h.Samples {
		at := int(s.Start.Sub(h.Samples[0].Start) / (time.Duration(h.Step) * time.Second))
		for len(line) < min(at, GraphSteps) {
			line = append(line, ' ')
		}
		line = append(line, char(s))
	}
	return label(string(line))
}
