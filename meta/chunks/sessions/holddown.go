package sessions

import (
	"maps"
	"slices"
	"time"
)

// A server may answer the metadata servers but not its clients: its host's network passes small
// packets only, or loses many. Each time such a server is taken back, writes wait for it until it
// is dropped again. So the leader holds it down: it gets no replicas for a while, longer each time.
// The leader forgets this when the server has behaved for as long as it was held down, and for
// forgetAfter at least.
const (
	firstHoldDown = 10 * time.Second
	lastHoldDown  = time.Hour
	holdDownGrows = 4
	forgetAfter   = 10 * time.Minute
	// complaintAge is how long a complaint counts in the decision whether the client or a server is at
	// fault.
	complaintAge = time.Minute
	// recentContact: a complaint counts only if the leader has heard of the server within this time.
	// If it has not, the server is away, and no network is at fault.
	recentContact = 2500 * time.Millisecond
	// maxEarlyEnds limits how often a path that keeps failing and returning can end a hold-down.
	maxEarlyEnds = 4
)

// Here names the leading metadata server in the list of clients that complain.
const Here = "the metadata servers"

// HoldDown is what the leader remembers of a server that did not answer its clients.
type HoldDown struct {
	Since  time.Time // the first complaint
	Until  time.Time // it gets no replicas before that
	Times  int       // it was held down so often
	Client string    // the host that has complained last, or Here

	process   uint64 // incarnation; a new process gets replicas at once
	earlyEnds int
	straggler bool // its disk is slow, whatever the network does
}

func (h *HoldDown) length() time.Duration {
	d := firstHoldDown
	for range h.Times - 1 {
		d = min(d*holdDownGrows, lastHoldDown)
	}
	return d
}

// forgotten tells whether the server has behaved for long enough.
func (h *HoldDown) forgotten(now time.Time) bool {
	return now.Sub(h.Until) > max(h.length(), forgetAfter)
}

// holdDowns keeps the clients' complaints, in this leader's memory alone. Guarded by Registry.mu.
type holdDowns struct {
	servers    map[uint32]*HoldDown
	complaints map[string]map[uint32]time.Time // by the host of the client
}

// Unanswered notes that a client on a host gets no answer from a server, and has dropped it.
func (r *Registry) Unanswered(server uint32, client string) { r.holdDown(server, client, false) }

// holdDown begins the next hold-down of a server. A straggler was compared with its peers, so the
// client's own network cannot be the cause.
func (r *Registry) holdDown(server uint32, client string, straggler bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now, s := time.Now(), r.sessions[server]
	if s == nil || !s.Up() || now.Sub(s.lastContact()) > recentContact || !straggler && !r.believe(server, client, now) {
		return
	}
	h := r.holds.servers[server]
	switch {
	case h == nil || h.forgotten(now) || h.process != s.Incarnation:
		h = &HoldDown{Since: now}
		r.holds.servers[server] = h
	case now.Before(h.Until) && (h.straggler || !straggler): // another complaint of the same incident
		return
	}
	if h.Times++; straggler {
		h.Times = max(h.Times, stragglerHoldDowns)
	}
	h.Until, h.Client, h.process, h.straggler = now.Add(h.length()), client, s.Incarnation, straggler
	r.log.Warn("chunk server is not responding to clients; suspending placement on it", "server", server, "client", client, "times", h.Times, "for", h.length())
}

// believe records a complaint, and reports whether the server is at fault. If the client is, it
// ends the hold-downs that only this client has caused. Called with mu held.
func (r *Registry) believe(server uint32, client string, now time.Time) bool {
	r.complain(server, client, now)
	if !r.atFault(client) {
		return true
	}
	for s := range r.holds.complaints[client] {
		if h := r.holds.servers[s]; h != nil && !h.straggler && !r.confirmed(s, client) {
			delete(r.holds.servers, s)
		}
	}
	return r.confirmed(server, client)
}

// Regained ends the hold-downs that a client has caused, because its path to those servers was
// down and works again.
func (r *Registry) Regained(servers []uint32, client string) {
	if len(servers) == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, server := range servers {
		h, now := r.holds.servers[server], time.Now()
		if h != nil && !h.straggler && h.Client == client && now.Before(h.Until) && h.earlyEnds < maxEarlyEnds {
			h.Until, h.earlyEnds = now, h.earlyEnds+1
			r.log.Info("chunk server is reachable again; resuming placement on it", "server", server, "client", client)
		}
	}
}

// complain records a complaint and removes old ones. Called with mu held.
func (r *Registry) complain(server uint32, client string, now time.Time) {
	for host, of := range r.holds.complaints {
		maps.DeleteFunc(of, func(_ uint32, at time.Time) bool { return now.Sub(at) > complaintAge })
		if len(of) == 0 {
			delete(r.holds.complaints, host)
		}
	}
	if r.holds.complaints[client] == nil {
		r.holds.complaints[client] = map[uint32]time.Time{}
	}
	r.holds.complaints[client][server] = now
}

// atFault tells whether the client's host, rather than the servers, is hard to reach: the client
// complains of servers on several hosts, and the leader has heard of all of these all the time.
// Called with mu held.
func (r *Registry) atFault(client string) bool { return len(r.hostsUnanswering(client)) > 1 }

// hostsUnanswering returns the hosts of servers that are up, and that a client complains of. Called
// with mu held.
func (r *Registry) hostsUnanswering(client string) map[string]bool {
	hosts := map[string]bool{}
	for id, at := range r.holds.complaints[client] {
		if s := r.sessions[id]; s != nil && s.Up() && s.admittedAt().Before(at) {
			hosts[s.Host] = true
		}
	}
	return hosts
}

// confirmed tells whether a client on another host complains of the server too. Called with mu
// held.
func (r *Registry) confirmed(server uint32, client string) bool {
	for other, of := range r.holds.complaints {
		if _, complains := of[server]; complains && other != client {
			return true
		}
	}
	return false
}

// HoldDown returns what is remembered of a server that is up and lately did not answer its clients.
// Held tells whether it is held down now. A server whose process was restarted since has nothing on
// record: it gets replicas at once.
func (r *Registry) HoldDown(server uint32) (HoldDown, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	h, s := r.holds.servers[server], r.sessions[server]
	if h == nil || h.forgotten(time.Now()) || s != nil && s.Incarnation != h.process {
		return HoldDown{}, false
	}
	return *h, true
}

// Held tells whether a server is held down now, and so gets no replicas.
func (r *Registry) Held(server uint32) bool {
	h, known := r.HoldDown(server)
	return known && time.Now().Before(h.Until)
}

// Unreliable reports whether a server has stayed up well beyond a complaint of its clients, which
// therefore was not about its shutdown.
func (r *Registry) Unreliable(server uint32) bool {
	h, known := r.HoldDown(server)
	s := r.Get(server)
	return known && s != nil && s.lastContact().Sub(h.Since) > recentContact
}

// Unreachable returns, by the host of a client, the servers on several hosts that are up and do not
// answer it.
func (r *Registry) Unreachable() map[string][]uint32 {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := map[string][]uint32{}
	for client, of := range r.holds.complaints {
		recent := slices.ContainsFunc(slices.Collect(maps.Values(of)), func(at time.Time) bool { return time.Since(at) < complaintAge })
		if recent && r.atFault(client) {
			out[client] = slices.Sorted(maps.Keys(of))
		}
	}
	return out
}
