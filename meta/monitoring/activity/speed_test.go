package activity

import (
	"fmt"
	"testing"
	"time"
)

// workedDisk feeds a DiskMeter with the counters of a simulated disk.
type workedDisk struct {
	DiskMeter
	now                                 time.Time
	transfers, sectors, busyMs, queueMs int
}

// run simulates 4 KiB transfers. The arguments are per second.
func (d *workedDisk) run(span time.Duration, transfers, busyMs, queueMs int) time.Duration {
	for end := d.now.Add(span); d.now.Before(end); d.now = d.now.Add(time.Second) {
		d.transfers, d.sectors, d.busyMs, d.queueMs = d.transfers+transfers, d.sectors+8*transfers, d.busyMs+busyMs, d.queueMs+queueMs
		d.Load(d.now, fmt.Sprintf("%d 0 %d %d 0 0 0 0 0 %d %d", d.transfers, d.sectors, d.queueMs, d.busyMs, d.queueMs))
	}
	return d.Speed.Service().Round(time.Millisecond)
}

func TestTheServiceTimeDoesNotDependOnTheLoad(t *testing.T) {
	for name, c := range map[string]struct {
		transfers, busyMs, queueMs int
		want                       time.Duration
	}{
		"rotating, light load":    {10, 80, 80, 8 * time.Millisecond},
		"rotating, long queue":    {125, 1000, 32000, 8 * time.Millisecond},
		"SSD, rounded busy times": {100, 400, 10, minService},
		"SSD, long queue":         {50000, 1000, 32000, minService},
		"idle":                    {1, 50, 50, 0},
	} {
		d := &workedDisk{now: time.Unix(1e9, 0)}
		if got := d.run(speedEvidence/2, c.transfers, c.busyMs, c.queueMs); got != 0 {
			t.Errorf("%s: an early result of %v", name, got)
		}
		if got := d.run(speedEvidence, c.transfers, c.busyMs, c.queueMs); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestOnlyALastingChangeAffectsTheServiceTime(t *testing.T) {
	d := &workedDisk{now: time.Unix(1e9, 0)}
	d.Speed.Resume(4 * time.Millisecond)
	if got := d.run(time.Minute, 10, 1000, 1000); got != 4*time.Millisecond {
		t.Errorf("after a stall of one minute: %v", got)
	}
	if got := d.run(3*time.Hour, 0, 0, 0); got != 4*time.Millisecond {
		t.Errorf("after idling: %v", got)
	}
	if got := d.run(5*time.Hour, 50, 600, 600); got != 12*time.Millisecond {
		t.Errorf("after hours at a third of the speed: %v", got)
	}
}
