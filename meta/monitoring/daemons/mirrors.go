package daemons

import (
	"sync"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/mirrorpb"
	"pstorage/meta/monitoring/health"
)

// listenGrace is how long an address may have no listener, as while its front end restarts.
const listenGrace = time.Minute

// MirrorListeners finds the addresses of mirror pairings at which no front end listens. No front
// end can report that, because each takes a missing address for another host's.
type MirrorListeners struct {
	Daemons *Registry

	mu      sync.Mutex
	missing map[string]time.Time // by address, since when
}

// Conditions is a health.Source.
func (m *MirrorListeners) Conditions(v *fsm.View, add func(health.Condition)) {
	m.check(v.MirrorPeers(), add)
}

func (m *MirrorListeners) check(peers []*mirrorpb.Peer, add func(health.Condition)) {
	served, known := m.Daemons.mirrorAddresses()
	m.mu.Lock()
	defer m.mu.Unlock()
	before := m.missing
	m.missing = map[string]time.Time{}
	for _, p := range peers {
		for _, address := range p.Listen {
			if _, seen := m.missing[address]; seen || !known || !p.Paired || served[address] {
				continue
			}
			since, wasMissing := before[address]
			if !wasMissing {
				since = time.Now()
			}
			if m.missing[address] = since; time.Since(since) >= listenGrace {
				add(health.Condition{Code: catalog.ServiceDown, Kind: health.Service, Object: "mirror at " + Literal(address),
					What:   "{is|are} not running: no front end with the admin role has that address",
					Advice: "start targetd on the host with that address, or change the addresses with mirror set-peer"})
			}
		}
	}
}

// mirrorAddresses returns the addresses of the connected front ends. They are not known if one of
// them does not report any, or if the leader runs in the process of "up", which is not listed.
func (r *Registry) mirrorAddresses() (served map[string]bool, known bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	served = map[string]bool{}
	for k, a := range r.known {
		switch own := a.vitals.said.GetMirror(); {
		case a.daemon.SilentUnix != 0:
		case k.kind == MetadataServer:
			known = true
		case k.kind == Targets && own == nil:
			return nil, false
		default:
			for _, address := range own.GetOwn() {
				served[address] = true
			}
		}
	}
	return served, known
}
