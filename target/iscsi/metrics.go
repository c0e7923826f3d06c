package iscsi

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"pstorage/target/internal/iometrics"
	"pstorage/target/scsi"
)

// metrics of a server.
type metrics struct {
	sessions      prometheus.Gauge
	refused       prometheus.Counter
	loginFailures prometheus.Counter
	rejects       prometheus.Counter
	commands      *prometheus.CounterVec // by command
	volumes       *iometrics.Volumes
	byName        []prometheus.Counter // by the command's number
}

func newMetrics(r prometheus.Registerer) *metrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Namespace: "pstorage", Subsystem: "iscsi", Name: name, Help: help})
	}
	vec := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: "pstorage", Subsystem: "iscsi", Name: name, Help: help}, labels)
	}
	m := &metrics{
		sessions:      prometheus.NewGauge(prometheus.GaugeOpts{Namespace: "pstorage", Subsystem: "iscsi", Name: "sessions", Help: "Number of logged-in sessions."}),
		refused:       counter("connections_refused_total", "Connections refused because of the connection limit."),
		loginFailures: counter("login_failures_total", "Number of failed logins."),
		rejects:       counter("rejects_total", "Requests answered with a Reject PDU."),
		commands:      vec("commands_total", "SCSI commands completed, by command.", "command"),
		volumes:       iometrics.New("iscsi", "SCSI", "GOOD"),
	}
	for i := range scsi.Commands() {
		m.byName = append(m.byName, m.commands.WithLabelValues(scsi.CommandName(i)))
	}
	if r != nil {
		r.MustRegister(m.sessions, m.refused, m.loginFailures, m.rejects, m.commands, m.volumes)
	}
	return m
}

// finished counts a task.
func (m *metrics) finished(t *task, now time.Time) {
	m.byName[t.Number()].Inc()
	t.path.meter.Count(t.Class(), now.Sub(t.began), min(t.InLen, t.InMax)+t.OutLen, t.Status == scsi.Good)
}
