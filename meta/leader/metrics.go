package leader

import (
	"github.com/prometheus/client_golang/prometheus"

	"pstorage/meta/fsm"
	"pstorage/meta/internal/review"
	"pstorage/meta/internal/status"
	"pstorage/meta/metapb"
)

// Describe describes the metrics.
func (l *Leader) Describe(ch chan<- *prometheus.Desc) {
	status.Describe(ch)
	for _, d := range mirrorDescs {
		ch <- d
	}
	l.recovery.Describe(ch)
	l.packing.Describe(ch)
	l.scrub.Describe(ch)
	l.losses.Describe(ch)
	ch <- review.Desc
	l.snapshots.Describe(ch)
}

// Collect collects the metrics.
func (l *Leader) Collect(ch chan<- prometheus.Metric) {
	err := l.View(func(v *fsm.View) error {
		l.monitor.Collect(v, status.Gauges(ch))
		collectMirrors(v, ch)
		l.packing.Collect(v, ch)
		l.losses.Collect(v, ch)
		review.Collect(v, ch)
		for _, d := range l.disks.Describe(v) {
			status.Gauges(ch).Disk(d)
		}
		return nil
	})
	if err != nil {
		status.Gauges(ch).Fail(err)
	}
	if reply, err := l.Status(l.alive, &metapb.StatusRequest{}); err == nil {
		status.Gauges(ch).Status(reply)
	}
	l.recovery.Collect(ch)
	l.scrub.Collect(ch)
	l.snapshots.Collect(ch)
}
