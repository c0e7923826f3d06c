package report

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"os"
	"runtime/pprof"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"

	"pstorage/meta/metapb"
)

// maxPart bounds each file of a daemon's report.
const maxPart = 8 << 20

// Process is what this process can tell about itself.
type Process struct {
	Daemon  *metapb.Daemon   // as listed by the leader
	Ended   []*metapb.Client // the clients of its earlier processes
	Log     *Recent
	Metrics prometheus.Gatherer
	// State describes the service, for state.json; nil: there is nothing to say.
	State func() (any, error)

	// Clock tells the machine's time, which the leader compares with that of the others.
	Clock func() time.Time
	// Expires tells when the machine's certificate expires, if it has one; nil: it has none.
	Expires func() (time.Time, bool)
	// Obey carries out an order of the leader. It must be set if Daemon.TakesOrders is.
	Obey func(context.Context, *metapb.DaemonOrder) error

	findings atomic.Pointer[[]func(*metapb.Vitals)]

	leave  func() // ends Attend
	listed bool   // a leader has listed this process; only Attend's goroutine uses it

	failures int         // of streams since a leader last answered; used like listed
	stopped  atomic.Bool // it ends because it was told to
}

// NewProcess describes this process. name tells it from others of its kind on the machine.
func NewProcess(kind, name, version string, log *Recent, metrics prometheus.Gatherer) *Process {
	host, _ := os.Hostname()
	return &Process{Clock: time.Now, Log: log, Metrics: metrics, Daemon: &metapb.Daemon{ChecksDeletion: true,
		Id: rand.Text(), Kind: kind, Name: cmp.Or(name, kind), Host: cmp.Or(host, "unknown"), Version: version, StartedUnix: time.Now().Unix(),
	}}
}

// AddFindings has a function add to each answer to the leader's probes. The function must not
// block. Calls of AddFindings must not overlap.
func (p *Process) AddFindings(add func(*metapb.Vitals)) {
	all := []func(*metapb.Vitals){add}
	if before := p.findings.Load(); before != nil {
		all = append(all, *before...)
	}
	p.findings.Store(&all)
}

// about is the content of daemon.json.
type about struct {
	ID      string    `json:"id"`
	Kind    string    `json:"kind"`
	Name    string    `json:"name"`
	Host    string    `json:"host"`
	Version string    `json:"version"`
	Started time.Time `json:"started"`
	Made    time.Time `json:"made"` // when the report was
	PID     int       `json:"pid"`
	Command []string  `json:"command"`
}

func (p *Process) about() ([]byte, error) {
	d := p.Daemon
	return json.MarshalIndent(about{d.Id, d.Kind, d.Name, d.Host, d.Version, time.Unix(d.StartedUnix, 0).UTC(), time.Now().UTC(), os.Getpid(), os.Args}, "", "  ")
}

// Write writes the report.
func (p *Process) Write(w io.Writer) error {
	zipped := gzip.NewWriter(w)
	out := archive{tar.NewWriter(zipped)}
	parts := []struct {
		name string
		read func() ([]byte, error)
	}{
		{aboutName, p.about},
		{"log.txt", func() ([]byte, error) { return p.Log.Lines(), nil }},
		{"goroutines.txt", goroutines},
		{"metrics.txt", p.metrics},
		{"state.json", p.state},
		{"host/machine.txt", describeHost},
		{"host/journal.txt", ofService(Journal)},
		{"host/kernel.txt", ofService(kernelLog)},
	}
	for _, part := range parts {
		text, err := part.read()
		if err != nil {
			text = append(text, "\nincomplete: "+err.Error()+"\n"...)
		}
		if len(text) == 0 {
			continue
		}
		if err := out.add(part.name, tail(text, maxPart)); err != nil {
			return err
		}
	}
	return errors.Join(out.Close(), zipped.Close())
}

// tail returns the end of a text that is too long.
func tail(text []byte, limit int) []byte { return text[max(0, len(text)-limit):] }

// goroutines has the stacks of all goroutines. Equal ones are counted, which does not stop the
// process as a list of each would.
func goroutines() ([]byte, error) {
	var out bytes.Buffer
	err := pprof.Lookup("goroutine").WriteTo(&out, 1)
	return out.Bytes(), err
}

func (p *Process) metrics() ([]byte, error) {
	families, err := p.Metrics.Gather()
	var out bytes.Buffer
	for _, f := range families {
		if _, err := expfmt.MetricFamilyToText(&out, f); err != nil {
			return out.Bytes(), err
		}
	}
	return out.Bytes(), err
}

func (p *Process) state() ([]byte, error) {
	if p.State == nil {
		return nil, nil
	}
	state, err := p.State()
	if err != nil {
		return nil, err
	}
	return json.MarshalIndent(state, "", " ")
}

// archive is a tar archive of texts.
type archive struct{ *tar.Writer }

func (a archive) add(name string, text []byte) error {
	if err := a.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(text)), ModTime: time.Now()}); err != nil {
		return err
	}
	_, err := a.Writer.Write(text)
	return err
}
