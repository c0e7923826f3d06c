package leader

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"pstorage/meta/daemons"
	"pstorage/meta/events"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/health"
	"pstorage/meta/metapb"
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
	mu    sync.Mutex
	until map[subject]time.Time
}

type subject struct{ kind, object string }

// note takes an event that says that a daemon was stopped or started.
func (e *excuses) note(code string, who subject, at time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.until == nil {
		e.until = map[subject]time.Time{}
	}
	maps.DeleteFunc(e.until, func(_ subject, until time.Time) bool { return at.After(until) })
	switch {
	case strings.HasSuffix(code, "-stopped"):
		e.until[who] = at.Add(maintenance)
	case strings.HasSuffix(code, "-started") && e.until[who].After(at.Add(startTimeout)):
		e.until[who] = at.Add(startTimeout)
	}
}

func (e *excuses) has(kind, object string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return time.Now().Before(e.until[subject{kind, object}])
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
	l.noteDaemon(d, "-started", "was started, in version "+d.Version)
}

// Stopped implements daemons.Watcher.
func (l *Leader) Stopped(d *metapb.Daemon) { l.noteDaemon(d, "-stopped", "was stopped") }

func (l *Leader) noteDaemon(d *metapb.Daemon, change, what string) {
	kind, tells := daemonKinds[d.Kind]
	if !tells {
		return
	}
	object := d.Host
	if kind.object == health.Host {
		what = d.Kind + " " + what
	} else {
		object, what = strconv.FormatUint(d.Number, 10), what+" (host "+d.Host+")"
	}
	l.excuses.note(kind.code+change, subject{kind.object, object}, time.Now())
	l.Report(events.Event{Code: kind.code + change, Objects: []string{object}, What: what})
}

// Codes of conditions: those that say that a daemon is missing, and those that follow from a
// missing chunk server.
var (
	absences     = []string{"chunk-server-down", "chunk-server-offline", "metadata-server-down", "ha-node-silent"}
	consequences = []string{"chunks-degraded", "placement"}
)

// explain relates the conditions to each other: it marks what follows from planned stops, and adds
// the hosts of which all daemons are missing.
func (l *Leader) explain(v *fsm.View, all health.List) health.List {
	var absent []*health.Condition
	stopped, crashed := 0, 0
	for i := range all {
		c := &all[i]
		if !slices.Contains(absences, c.Code) {
			continue
		}
		absent = append(absent, c)
		if c.Kind != health.Host && c.Code != "chunk-server-offline" && l.excuses.has(c.Kind, c.Object) {
			c.Planned, c.What = true, strings.Replace(c.What, "not heard of", "stopped", 1)
		}
		if c.Kind == health.ChunkServer && c.Planned {
			stopped++
		} else if c.Kind == health.ChunkServer {
			crashed++
		}
	}
	for i := range all {
		if c := &all[i]; stopped > 0 && crashed == 0 && c.Severity == health.Degraded && slices.Contains(consequences, c.Code) {
			c.Planned = true
		}
	}
	return append(all, l.deadHosts(v, absent)...)
}

// deadHosts returns a condition for each machine that has several daemons, and of which none is
// heard of. It marks the conditions of these daemons as following from that.
func (l *Leader) deadHosts(v *fsm.View, absent []*health.Condition) (out health.List) {
	if len(absent) < 2 {
		return nil
	}
	runsOn, byMachine := machines(v), map[string][]*health.Condition{}
	for _, c := range absent {
		name := runsOn[subject{c.Kind, c.Object}]
		if c.Kind == health.Host {
			name = c.Object
		}
		byMachine[name] = append(byMachine[name], c)
		delete(runsOn, subject{c.Kind, c.Object})
	}
	for _, name := range runsOn { // these servers are not missing
		delete(byMachine, name)
	}
	for _, name := range slices.Sorted(maps.Keys(byMachine)) {
		if missing := byMachine[name]; name != "" && len(missing) > 1 && !l.daemons.Answers(name) {
			out = append(out, deadHost(name, missing))
		}
	}
	return out
}

func deadHost(name string, missing []*health.Condition) health.Condition {
	h := health.Condition{Code: "host-down", Severity: health.Degraded, Kind: health.Host, Object: name, Planned: true}
	objects := map[string][]string{}
	for _, c := range missing {
		c.Follows = c.Code != "chunk-server-offline" // that its data are copied is news
		h.Planned = h.Planned && c.Planned
		if h.Since.IsZero() || !c.Since.IsZero() && c.Since.Before(h.Since) {
			h.Since = c.Since
		}
		objects[c.Kind] = append(objects[c.Kind], c.Object)
	}
	var parts []string
	for _, kind := range []string{health.ChunkServer, health.MetadataServer} {
		if len(objects[kind]) > 0 {
			parts = append(parts, health.Name(kind, objects[kind]))
		}
	}
	if len(objects[health.Host]) > 0 {
		parts = append(parts, "its targetd")
	}
	h.What = fmt.Sprintf("is down, or cut off in one direction or both (%s)", strings.Join(parts, "; "))
	h.Advice = "look at its power, and at its network from both ends"
	if h.Planned {
		h.What, h.Advice = fmt.Sprintf("its daemons were stopped (%s)", strings.Join(parts, "; ")), "start them again"
	}
	return h
}

// machines returns the names of the machines on which the servers have run last. That of a metadata
// server is known only if a chunk server has the same address.
func machines(v *fsm.View) map[subject]string {
	out, byAddress := map[subject]string{}, map[string]string{}
	for _, s := range v.Servers() {
		if name := s.Generation.GetHost(); name != "" && !s.Dropped {
			out[subject{health.ChunkServer, number(s.Id)}], byAddress[hostOf(s.Address)] = name, name
		}
	}
	for _, m := range v.MetadataServers() {
		if name := byAddress[hostOf(m.Address)]; name != "" {
			out[subject{health.MetadataServer, m.Id}] = name
		}
	}
	return out
}

func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address) // what is no address has no host
	return host
}
