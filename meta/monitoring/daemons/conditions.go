package daemons

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

const (
	// wrongClock is by how much a clock has to differ from the others to be wrong.
	wrongClock = 2 * time.Second
	// expiryNotice is how long before a machine's certificate expires that is a problem. Its daemons
	// have tried to renew it for two weeks by then.
	expiryNotice = 30 * 24 * time.Hour
	// slowerLink is how many times slower than is usual among chunk servers a link has to be.
	slowerLink = 5
	// fewestToCompare is how many hosts it takes to tell what is usual.
	fewestToCompare = 3
)

// host sums up the daemons of a machine that answer.
type host struct {
	name          string
	offset, doubt time.Duration  // of the daemon with the least doubt
	trip          time.Duration  // the shortest of late, if all daemons are slow; else 0
	usual         time.Duration  // the shortest ever
	link          *metapb.Vitals // of a chunk server; nil: none tells its link
	expires       int64          // of its certificate; 0: it has none
}

func newHost(a *daemonSession) *host {
	v := &a.vitals
	h := &host{name: a.daemon.Host, offset: v.offset, doubt: v.doubt, usual: v.fastest, expires: v.said.CertificateExpiresUnix}
	if v.slow() {
		h.trip = v.slowTrip
	}
	if a.daemon.Kind == ChunkServer && v.said.LinkMbits > 0 {
		h.link = v.said
	}
	return h
}

// add adds what another daemon of the same machine says.
func (h *host) add(other *host) {
	if other.doubt < h.doubt {
		h.offset, h.doubt = other.offset, other.doubt
	}
	h.trip, h.usual = min(h.trip, other.trip), min(h.usual, other.usual)
	h.link, h.expires = cmp.Or(h.link, other.link), max(h.expires, other.expires)
}

// hosts returns the machines whose daemons answer, by name.
func (r *Registry) hosts() map[string]*host {
	r.mu.Lock()
	defer r.mu.Unlock()
	out, now := map[string]*host{}, time.Now()
	for _, a := range r.known {
		switch h := out[a.daemon.Host]; {
		case !a.answers(now):
		case h == nil:
			out[a.daemon.Host] = newHost(a)
		default:
			h.add(newHost(a))
		}
	}
	return out
}

// answers tells whether a daemon has answered lately. Registry.mu is held.
func (a *daemonSession) answers(now time.Time) bool {
	return a.daemon.SilentUnix == 0 && now.Before(a.vitals.until)
}

// Answers tells whether any daemon of a machine has answered lately.
func (r *Registry) Answers(machine string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	for k, a := range r.known {
		if k.host == machine && a.answers(now) {
			return true
		}
	}
	return machine == r.here
}

// Conditions is a health.Source: machines with a slow network, a wrong clock, a certificate that is
// about to expire, or a problem that one of their daemons reports.
func (r *Registry) Conditions(_ *fsm.View, add func(health.Condition)) {
	byName := r.hosts()
	if byName[r.here] == nil {
		byName[r.here] = &host{name: r.here}
	}
	all := slices.SortedFunc(maps.Values(byName), func(a, b *host) int { return cmp.Compare(a.name, b.name) })
	warn := func(code catalog.Code, host, what string) {
		add(health.Condition{Code: code, Kind: health.Host, Object: host, What: what})
	}
	r.slowTrips(all, warn)
	slowLinks(all, warn)
	wrongClocks(all, warn)
	expiringCertificates(all, warn)
	r.reportedProblems(add)
}

type warner func(code catalog.Code, host, what string)

// slowTrips reports the hosts that take long to answer. If most do, the cause is what they have in
// common: the leader's own link.
func (r *Registry) slowTrips(all []*host, warn warner) {
	slow := slices.DeleteFunc(slices.Clone(all), func(h *host) bool { return h.trip == 0 || h.name == r.here })
	if others := len(all) - 1; len(slow) > 1 && 2*len(slow) > others {
		warn(catalog.NetworkSlow, r.here,
			fmt.Sprintf("{has|have} a slow network: %d of %d other hosts respond slowly to the metadata leader, which runs on "+
				"this host", len(slow), others))
		return
	}
	for _, h := range slow {
		warn(catalog.NetworkSlow, h.name, fmt.Sprintf("{has|have} a slow network: the round-trip time is %v, up from %v", rounded(h.trip), rounded(h.usual)))
	}
}

// slowLinks reports hosts of chunk servers whose cards have agreed with the switch on less than
// those of the others.
func slowLinks(all []*host, warn warner) {
	all = slices.DeleteFunc(slices.Clone(all), func(h *host) bool { return h.link == nil })
	slices.SortStableFunc(all, func(a, b *host) int { return cmp.Compare(a.link.LinkMbits, b.link.LinkMbits) })
	for _, h := range all {
		switch l, usual := h.link, all[len(all)/2].link.LinkMbits; {
		case l.HalfDuplex:
			warn(catalog.LinkSlow, h.name, fmt.Sprintf("%s runs at half duplex", l.Link))
		case len(all) >= fewestToCompare && l.LinkMbits <= usual/slowerLink:
			warn(catalog.LinkSlow, h.name, fmt.Sprintf("%s runs at %d Mbit/s, while most storage hosts run at %d Mbit/s", l.Link, l.LinkMbits, usual))
		}
	}
}

// wrongClocks reports the hosts whose clocks differ from the median, which may be the leader's own.
// Of two in the middle, the one counts that is nearer to the leader's.
func wrongClocks(all []*host, warn warner) {
	sorted := slices.SortedFunc(slices.Values(all), func(a, b *host) int { return cmp.Compare(a.offset, b.offset) })
	right := sorted[len(sorted)/2]
	if lower := sorted[(len(sorted)-1)/2]; lower.offset.Abs() < right.offset.Abs() {
		right = lower
	}
	for _, h := range all {
		by, way := h.offset-right.offset, "ahead of"
		if by < 0 {
			way = "behind"
		}
		if by.Abs()-h.doubt-right.doubt >= wrongClock {
			warn(catalog.ClockWrong, h.name, fmt.Sprintf("{has|have} a clock that is %v %s the other hosts", by.Abs().Round(time.Second), way))
		}
	}
}

func expiringCertificates(all []*host, warn warner) {
	for _, h := range all {
		if end := time.Unix(h.expires, 0); h.expires != 0 && time.Until(end) < expiryNotice {
			warn(catalog.CertificateExpires, h.name, "{has|have} a certificate that expires on "+end.UTC().Format(time.DateOnly)+" and has not been renewed")
		}
	}
}

// rounded returns a duration with about two digits.
func rounded(d time.Duration) time.Duration {
	unit := time.Microsecond
	for d >= 100*unit {
		unit *= 10
	}
	return d.Round(unit)
}
