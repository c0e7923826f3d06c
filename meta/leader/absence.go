package leader

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/monitoring/health"
)

// A server that an administrator has stopped is missing as much as one that has crashed, and stat
// says so. But it is no alarm, unless it stays away.
const (
	// maintenance is how long such a server may stay away.
	maintenance = 15 * time.Minute
	// startTimeout is how long it may take to serve once it is started again.
	startTimeout = 30 * time.Second
)

// daemonKinds has, for the daemons whose starts and stops are events, the kind of their objects and
// the beginning of their codes.
var daemonKinds = map[string]struct{ object, code string }{
	daemons.ChunkServer:    {health.ChunkServer, "chunk-server"},
	daemons.MetadataServer: {health.MetadataServer, "metadata-server"},
	daemons.Targets:        {health.Host, "targetd"},
}

// excuses knows until when the absence of servers is no alarm.
type excuses struct {
	mu  sync.Mutex
	all map[subject]excuse
}

type excuse struct {
	until   time.Time
	started time.Time // of the next process; zero: there is none yet
}

type subject struct{ kind, object string }

// note takes an event that says that a daemon was stopped or started.
func (e *excuses) note(code string, who subject, at time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.all == nil {
		e.all = map[subject]excuse{}
	}
	maps.DeleteFunc(e.all, func(_ subject, x excuse) bool { return at.After(x.until) })
	switch {
	case strings.HasSuffix(code, "-stopped"):
		e.all[who] = excuse{until: at.Add(maintenance)}
	case strings.HasSuffix(code, "-started") && e.all[who].until.After(at.Add(startTimeout)):
		e.all[who] = excuse{until: at.Add(startTimeout), started: at}
	}
}

// covers reports whether an absence is excused. One that began after the server's start is a crash.
func (e *excuses) covers(absent *health.Condition) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	x := e.all[subject{absent.Kind, absent.Object}]
	return time.Now().Before(x.until) && (x.started.IsZero() || !absent.Since.After(x.started))
}

// recall reads from the log of events what earlier leaders knew.
func (e *excuses) recall(v *fsm.View) error {
	var recent []*fsmpb.Event
	v.LastEvents(func(one *fsmpb.Event) bool {
		if len(one.Objects) == 1 {
			recent = append(recent, one)
		}
		return time.Since(time.UnixMilli(one.Time)) < 2*maintenance // repetitions are written late
	})
	slices.Reverse(recent)
	slices.SortStableFunc(recent, func(a, b *fsmpb.Event) int { return time.UnixMilli(a.Time).Compare(time.UnixMilli(b.Time)) })
	for _, one := range recent {
		e.note(one.Code, subject{one.Kind, one.Objects[0]}, time.UnixMilli(one.Time))
	}
	return nil
}

// Daemons returns what this leader knows of the cluster's processes.
func (l *Leader) Daemons() *daemons.Registry { return l.daemons }

// Started implements daemons.Watcher.
func (l *Leader) Started(d *metapb.Daemon) {
	l.noteDaemon(d, "-started", "{was|were} started with version "+d.Version)
}

// Stopped implements daemons.Watcher.
func (l *Leader) Stopped(d *metapb.Daemon) { l.noteDaemon(d, "-stopped", "{was|were} stopped") }

func (l *Leader) noteDaemon(d *metapb.Daemon, change, what string) {
	kind, tells := daemonKinds[d.Kind]
	if !tells {
		return
	}
	object := d.Host
	if kind.object == health.Host {
		what = d.Kind + " " + english.Agree(1, what)
	} else {
		object, what = strconv.FormatUint(d.Number, 10), what+" on host "+d.Host
	}
	l.excuses.note(kind.code+change, subject{kind.object, object}, time.Now())
	l.Report(events.Event{Code: kind.code + change, Objects: []string{object}, What: what})
}
