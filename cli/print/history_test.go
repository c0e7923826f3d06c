package print

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"pstorage/admin/views"
	"pstorage/meta/metapb"
)

// night returns a day in steps, with a backup, a dead server, and two steps without a leader.
func night(t *testing.T, step time.Duration) *views.History {
	end := time.Date(2026, 12, 24, 8, 0, 0, 0, time.Local)
	before := now
	now = func() time.Time { return end }
	t.Cleanup(func() { now = before })
	h := &metapb.GetHistoryReply{StepSeconds: uint32(step.Seconds()),
		Forecast: &metapb.Forecast{BytesPerDay: 240 << 30, FullUnix: end.AddDate(0, 0, 20).Unix(), BasisSeconds: 80000}}
	for at := end.Add(-24 * time.Hour); !at.After(end); at = at.Add(step) {
		s := &metapb.Sample{StartUnix: at.Unix(), Health: metapb.Condition_HEALTHY, Servers: 8, ServersUp: 8, SlowestServer: 1025, SlowestUs: 900,
			Allocatable: uint64(4800+10*end.Sub(at).Hours()) << 30, AllocatableTotal: 8 << 40,
			Io: &metapb.IO{WriteBytes: 30 << 20, Writes: 3000, LatencyUs: 700, LatencyMaxUs: 21000}}
		switch at.Hour() {
		case 14:
			continue
		case 0, 1:
			s.Io.ReadBytes, s.Io.Reads, s.Health, s.Conditions = 900<<20, 900, metapb.Condition_WARNING, []string{"disk-smart"}
		case 2:
			s.Health, s.Conditions, s.ServersUp, s.RecoveryBytes, s.Io.LatencyUs = metapb.Condition_DEGRADED,
				[]string{"chunk-server-down", "disk-smart"}, 7, 90<<20, 4000
		}
		h.Samples = append(h.Samples, s)
	}
	return views.NewHistory(h)
}

func TestTheHistoryHasALineForEachStep(t *testing.T) {
	var out bytes.Buffer
	if err := HistoryText(&out, night(t, 2*time.Hour)); err != nil {
		t.Fatal(err)
	}
	golden(t, "history.txt", out.Bytes())
}

func TestTheGraphsOfADayFitInEightyColumns(t *testing.T) {
	b := historyBlock(views.Status{History: night(t, 30*time.Minute)}).Fit(80)
	out := ""
	for _, l := range b.Lines(0, len(b.Rows)) {
		if out += l.Text + "\n"; len([]rune(l.Text)) > 80 {
			t.Errorf("too wide: %s", l.Text)
		}
	}
	golden(t, "graphs.txt", []byte(out))
}

func TestEachForecastIsASentence(t *testing.T) {
	for want, f := range map[string]*views.Forecast{
		"available after one hour":  nil,
		"falling by 1GiB per day":   {PerDay: -1 << 30},
		"not full within ten years": {},
		"full in 3h":                {PerDay: 1 << 30, Full: now().Add(3*time.Hour + time.Minute)},
	} {
		if !strings.Contains(forecastText(f), want) {
			t.Errorf("%s, want %s", forecastText(f), want)
		}
	}
}
