package daemons

import (
	"slices"
	"testing"
	"time"

	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
	"pstorage/meta/monitoring/health"
)

func TestAMirrorAddressThatNoHostHasIsReported(t *testing.T) {
	atSite(t, func(s *site) {
		attend := func(kind, host string) *machine {
			m := &machine{ctx: s.t.Context(), says: make(chan *metapb.FromDaemon, 2), trip: time.Millisecond}
			m.says <- &metapb.FromDaemon{Hello: &metapb.Daemon{Id: "id", Kind: kind, Name: "/" + kind, Host: host}}
			go func() { _ = s.list.Attend(m) }()
			return m
		}
		has := func(m *machine, own ...string) {
			m.set(func(m *machine) { m.mirror = &metapb.MirrorAddresses{Own: own} })
		}
		listeners := &MirrorListeners{Daemons: s.list}
		peers := []*mirrorpb.Peer{{Paired: true, Listen: []string{"a:1", "b:1"}}, {Paired: true, Listen: []string{"b:1"}}, {Listen: []string{"invited:1"}}}
		after := func(d time.Duration, when string, want ...string) {
			s.t.Helper()
			var got []string
			for range d / (10 * time.Second) {
				time.Sleep(10 * time.Second)
				got = nil
				listeners.check(peers, func(c health.Condition) { got = append(got, c.Object) })
			}
			if !slices.Equal(got, want) {
				s.t.Errorf("%s: %q, want %q", when, got, want)
			}
		}
		has(attend(Targets, "h1"), "a:1")
		after(2*listenGrace, "under a leader that is not listed")
		attend(MetadataServer, "h0")
		after(listenGrace/2, "during the grace period")
		after(listenGrace, "after it", "mirror at b:1")
		second := attend(Targets, "h2")
		after(2*listenGrace, "with an older front end")
		has(second)
		after(2*listenGrace, "after its upgrade", "mirror at b:1")
		has(second, "b:1")
		after(listenGrace/2, "with the address")
	})
}
