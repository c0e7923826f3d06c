package daemons

import (
	"time"

	"pstorage/meta/metapb"
)

const (
	// probeInterval is how often a daemon is probed. Front ends are probed less often when there are
	// so many daemons that the leader would send more than maxProbes a second.
	probeInterval = time.Second
	maxProbes     = 1000
	// answerTimeout is how long after the next probe was due a daemon's last answer still counts.
	answerTimeout = 3 * time.Second

	// A round trip is slow if it takes slowTrip, and slowFactor times as long as the daemon's fastest
	// one: so a distant host is not slow.
	slowTrip   = 25 * time.Millisecond
	slowFactor = 10
	// A network is slow if all trips are, for slowTime and slowTrips times at least. Meanwhile probes
	// come every hurriedProbes: a process that only waits for a processor answers one of them in time.
	slowTime      = 3 * time.Second
	slowTrips     = 3
	hurriedProbes = 200 * time.Millisecond
	// While clients find their requests slow, probes are large: a narrow link need not have a queue,
	// and then small ones pass in no time. Those of one round have at most maxPadding bytes.
	largeProbe = 256 << 10
	maxPadding = 16 << 20
	// slowFor is how long it counts as slow after that, since queues drain now and then.
	slowFor = 8 * time.Second
)

// vitals is what the leader knows of a daemon by its probes. Guarded by Registry.mu.
type vitals struct {
	probe    uint64    // number of the last probe
	sent     time.Time // of that probe; zero: it is answered
	disturbs bool      // a report was under way meanwhile, so the trip says nothing of the network
	answered time.Time // when the last answer arrived
	until    time.Time // the last answer counts until then

	said      *metapb.Vitals
	offset    time.Duration // by which the daemon's clock is ahead of the leader's
	doubt     time.Duration // by which that may be wrong
	fastest   time.Duration
	streak    streak
	slowTrip  time.Duration // the shortest of the last streak that was long enough
	slowUntil time.Time
}

// streak is a series of slow round trips, up to the last one.
type streak struct {
	trips    int
	began    time.Time
	shortest time.Duration
}

// next returns the number of the next probe; 0: the last one is not answered yet.
func (v *vitals) next(now time.Time) uint64 {
	if !v.sent.IsZero() {
		return 0
	}
	v.probe++
	v.sent, v.disturbs = now, false
	return v.probe
}

// answer takes the answer to a probe. The next one is due after pause.
func (v *vitals) answer(said *metapb.Vitals, now time.Time, pause time.Duration) {
	if v.sent.IsZero() || said.Probe != v.probe {
		return
	}
	trip := now.Sub(v.sent)
	v.said, v.answered, v.until = said, now, now.Add(pause+answerTimeout)
	v.offset, v.doubt = time.UnixMicro(said.ClockUnixUs).Sub(v.sent.Add(trip/2)), trip/2
	v.sent = time.Time{}
	if !v.disturbs {
		v.judge(trip, now)
	}
}

func (v *vitals) judge(trip time.Duration, now time.Time) {
	if v.fastest == 0 || trip < v.fastest {
		v.fastest = max(trip, 1)
	}
	s := &v.streak
	if trip < max(slowTrip, slowFactor*v.fastest) {
		*s = streak{}
		return
	}
	if s.trips == 0 {
		s.began, s.shortest = now.Add(-trip), trip
	}
	s.trips, s.shortest = s.trips+1, min(s.shortest, trip)
	if s.trips >= slowTrips && now.Sub(s.began) >= slowTime {
		v.slowTrip, v.slowUntil = s.shortest, now.Add(slowFor)
	}
}

func (v *vitals) slow() bool { return time.Now().Before(v.slowUntil) }

// pause returns the time between two probes of a daemon. r.mu is held.
func (r *Registry) pause(a *daemonSession) time.Duration {
	if a.daemon.Number != 0 {
		return probeInterval
	}
	return max(probeInterval, time.Duration(len(r.known))*time.Second/maxProbes)
}

// padding is what makes probes large. Nothing writes to it.
var padding [largeProbe]byte

// Waited tells how long a client's requests take on average.
func (r *Registry) Waited(d time.Duration) {
	if d < slowTrip {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.largeUntil = time.Now().Add(answerTimeout)
}

// probe makes m a probe, unless the last one is not answered yet, and returns when to ask again.
func (r *Registry) probe(a *daemonSession, m *metapb.ToDaemon) (pause time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	v := &a.vitals
	if pause = r.pause(a); pause == probeInterval && v.streak.trips > 0 && time.Since(v.streak.began) <= slowTime {
		pause = hurriedProbes
	}
	if m.Probe = v.next(time.Now()); time.Now().Before(r.largeUntil) && a.daemon.Host != r.here {
		m.Padding = padding[:min(largeProbe, maxPadding/max(len(r.known), 1))]
	}
	return pause
}

func (r *Registry) answer(a *daemonSession, said *metapb.Vitals) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(said.Link) <= maxText {
		a.vitals.answer(said, time.Now(), r.pause(a))
	}
}
