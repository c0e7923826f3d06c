package sessions

import (
	"log/slog"
	"slices"
	"testing"

	"pstorage/meta/metapb"
)

// protected is a host that says how connections are protected.
type protected struct {
	Host
	now *metapb.Protection
}

func (p *protected) Protection() *metapb.Protection { return p.now }

func TestAChunkServerHearsHowConnectionsAreProtectedOnceAfterEachChange(t *testing.T) {
	host := &protected{now: &metapb.Protection{Mark: 5}}
	told := func(tell func(*metapb.ToServer) bool) uint64 {
		m := &metapb.ToServer{}
		tell(m)
		return m.GetProtection().GetMark()
	}
	tell := protectionFor(host)
	var got []uint64
	for _, mark := range []uint64{5, 5, 6, 6} {
		host.now = &metapb.Protection{Mark: mark}
		got = append(got, told(tell))
	}
	if want := []uint64{5, 0, 6, 0}; !slices.Equal(got, want) {
		t.Errorf("a server hears %v, want %v", got, want)
	}
}

func TestWhoWouldBeCutOffIsKnown(t *testing.T) {
	r := NewRegistry(nil, slog.New(slog.DiscardHandler), func() {})
	for id, beat := range map[uint32]*metapb.Heartbeat{
		1: {Protection: 7},
		2: {Protection: 6, Strangers: []string{"10.0.0.2", "10.0.0.1"}}, // it has not heard of the last change
		3: {Strangers: []string{"10.0.0.1"}},                            // it cannot prove who it is
		4: nil,                                                          // it has said nothing yet
	} {
		s := newSession(r, &metapb.Register{Id: id, Address: string(rune('a' + id))})
		if beat != nil {
			s.beatWith(beat)
		}
		s.admitted.Store(true)
		r.sessions[id] = s
	}
	servers, hosts := r.Exposed(7)
	if !slices.Equal(servers, []uint32{2, 3, 4}) || !slices.Equal(hosts, []string{"10.0.0.1", "10.0.0.2"}) {
		t.Errorf("chunk servers %v and hosts %v would be cut off", servers, hosts)
	}
	if got := r.Secured(); !slices.Equal(got, []string{"b", "c"}) {
		t.Errorf("%v prove who they are", got)
	}
}
