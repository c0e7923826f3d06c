package print

import (
	"fmt"
	"io"
	"strings"
	"time"

	"pstorage/admin/size"
	"pstorage/admin/views"
)

// forecastText returns the forecast as a sentence.
func forecastText(f *views.Forecast) string {
	switch {
	case f == nil:
		return "Forecast: none before an hour has passed with all copies and the same servers"
	case f.PerDay < 0:
		return fmt.Sprintf("Forecast: %s a day become free", size.Format(uint64(-f.PerDay)))
	case f.Full.IsZero():
		return fmt.Sprintf("Forecast: %s a day are taken: not full within ten years", size.Format(uint64(f.PerDay)))
	}
	left := f.Full.Sub(now())
	within := fmt.Sprintf("%.0f days", left.Hours()/24)
	if left < 48*time.Hour {
		within = views.Age(left)
	}
	return fmt.Sprintf("Forecast: %s a day are taken: full in %s, on %s", size.Format(uint64(f.PerDay)), within, f.Full.Local().Format(time.DateOnly))
}

// HistoryText writes a line for each step, and the forecast.
func HistoryText(w io.Writer, h *views.History) error {
	var rows [][]string
	for _, s := range h.Samples {
		row := []string{s.Start.Local().Format("Jan _2 15:04"), s.Health, fmt.Sprintf("%d of %d", s.ServersUp, s.Servers)}
		for _, c := range ioCells(&s.IO) {
			row = append(row, c.Text)
		}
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
