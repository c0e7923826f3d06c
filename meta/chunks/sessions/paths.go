package sessions

import (
	"maps"
	"slices"
	"sync"
	"time"

	"pstorage/meta/chunks/placement"
	"pstorage/meta/metapb"
)

const (
	// reportLifetime is how long a client's report counts without a renewal.
	reportLifetime = 6 * time.Second
	// firstReports is how long a new leader waits for the clients' reports, which come each second.
	firstReports = 1500 * time.Millisecond
	// lastingOutage is how long a path must be broken before the status shows it. A client needs a
	// moment to reconnect to a server that has restarted.
	lastingOutage = 5 * time.Second
)

// Paths records the chunk servers that are up, but that a lease holder cannot reach. A replica
// there would only delay that holder's writes until it is dropped again. Unlike a hold-down, this
// concerns one client, ends with the fault, and is known to a new leader within a second.
type Paths struct {
	registry *Registry

	mu      sync.Mutex
	reports map[string]pathReport // by client ID
}

// BrokenPaths maps the servers that a client cannot reach to the time when that began.
type BrokenPaths map[uint32]time.Time

// Has reports whether the path to a server is broken.
func (b BrokenPaths) Has(server uint32) bool { return !b[server].IsZero() }

// Split separates the candidates that the client reaches from the others.
func (b BrokenPaths) Split(all []placement.Candidate) (reachable, unreachable []placement.Candidate) {
	if len(b) == 0 {
		return all, nil
	}
	for _, c := range all {
		if b.Has(c.Server) {
			unreachable = append(unreachable, c)
		} else {
			reachable = append(reachable, c)
		}
	}
	return reachable, unreachable
}

type pathReport struct {
	host  string
	at    time.Time
	paths []*metapb.BrokenPath
}

func (r pathReport) expired() bool { return time.Since(r.at) > reportLifetime }

// Report replaces a client's earlier report.
func (p *Paths) Report(client *metapb.Client, paths []*metapb.BrokenPath) {
	id := string(client.GetId())
	p.mu.Lock()
	before, known := p.reports[id]
	if len(paths) > 0 || p.collecting() {
		p.reports[id] = pathReport{client.GetHost(), time.Now(), paths}
	} else {
		delete(p.reports, id)
	}
	p.mu.Unlock()
	if len(paths) < len(before.paths) || !known && p.collecting() {
		p.registry.changed()
	}
}

// resolve returns the paths of a report that lead to servers which are up. It omits a server that
// has another address now, because the client learns that only together with a replica. The time
// for which a server was down does not count.
func (p *Paths) resolve(r pathReport) (broken BrokenPaths) {
	for _, path := range r.paths {
		s := p.registry.Get(path.Server)
		if s == nil || s.Address != path.Address || r.expired() {
			continue
		}
		since := r.at.Add(-time.Duration(path.AgeMs) * time.Millisecond)
		if since.Before(s.created) && !p.registry.upBeforeTerm(s) {
			since = s.created
		}
		if broken == nil {
			broken = BrokenPaths{}
		}
		broken[path.Server] = since
	}
	return broken
}

func (p *Paths) collecting() bool { return time.Since(p.registry.started) < firstReports }

// Pending reports whether a new leader still expects the first report of a client.
func (p *Paths) Pending(client []byte) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, known := p.reports[string(client)]
	return !known && len(client) > 0 && p.collecting()
}

// Broken returns the broken paths of a client.
func (p *Paths) Broken(client []byte) BrokenPaths {
	p.mu.Lock()
	r := p.reports[string(client)]
	p.mu.Unlock()
	return p.resolve(r)
}

// Lasting returns, by the host of a client, the servers that it has not reached for some seconds.
// It also discards the reports of clients that have ended.
func (p *Paths) Lasting() map[string]BrokenPaths {
	p.mu.Lock()
	maps.DeleteFunc(p.reports, func(_ string, r pathReport) bool { return r.expired() })
	reports := slices.Collect(maps.Values(p.reports))
	p.mu.Unlock()
	byHost := map[string]BrokenPaths{}
	for _, r := range reports {
		for server, since := range p.resolve(r) {
			if r.at.Sub(since) < lastingOutage {
				continue
			}
			if byHost[r.host] == nil {
				byHost[r.host] = BrokenPaths{}
			}
			if other := byHost[r.host][server]; other.IsZero() || since.Before(other) {
				byHost[r.host][server] = since
			}
		}
	}
	return byHost
}

// OnSeveralHosts reports whether broken paths lead to several hosts. The fault is then more likely
// at the client.
func (r *Registry) OnSeveralHosts(paths BrokenPaths) bool {
	hosts := map[string]bool{}
	for server := range paths {
		if s := r.Get(server); s != nil {
			hosts[s.Host] = true
		}
	}
	return len(hosts) > 1
}
