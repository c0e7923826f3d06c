package console

import (
	"slices"
	"sync"
	"time"

	"pstorage/admin/views"
)

// Limits of the per-volume graphs, which take about 15 MiB at most. The volume page states the
// first two.
const (
	loadInterval   = 30 * time.Second
	loadRetention  = time.Hour
	maxLoadVolumes = 1000
)

type loadSample struct {
	start time.Time
	io    views.IO
}

// volumeLoad keeps the recent I/O statistics of volumes in use. The zero value is ready to use.
type volumeLoad struct {
	mu      sync.Mutex
	last    time.Time               // start of the last interval that was recorded
	samples map[string][]loadSample // by volume, the oldest first
}

// record adds one sample per interval for each volume in use, and discards expired samples. A
// volume's graph starts with its first I/O, so that idle volumes do not use up the limit.
func (l *volumeLoad) record(now time.Time, clients []views.Client) {
	l.mu.Lock()
	defer l.mu.Unlock()
	start := now.Truncate(loadInterval)
	if !start.After(l.last) {
		return
	}
	l.last = start
	kept := map[string][]loadSample{}
	for name, samples := range l.samples {
		samples = slices.DeleteFunc(samples, func(s loadSample) bool { return start.Sub(s.start) >= loadRetention })
		if slices.ContainsFunc(samples, func(s loadSample) bool { return isBusy(s.io) }) {
			kept[name] = samples
		}
	}
	l.samples = kept
	for _, client := range clients {
		for _, v := range client.Volumes {
			if v.IO != nil && (kept[v.Name] != nil || isBusy(*v.IO) && len(kept) < maxLoadVolumes) {
				kept[v.Name] = append(kept[v.Name], loadSample{start, *v.IO})
			}
		}
	}
}

func isBusy(io views.IO) bool { return io.Reads+io.Writes > 0 }

// history returns a volume's samples, without those of an earlier volume of the same name.
func (l *volumeLoad) history(name string, created time.Time) *views.History {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := &views.History{Step: uint32(loadInterval / time.Second)}
	for _, s := range l.samples[name] {
		if s.start.Add(loadInterval).After(created) {
			h.Samples = append(h.Samples, views.Sample{Start: s.start, IO: s.io})
		}
	}
	return h
}
