package iscsi

import (
	"testing"

	"pstorage/internal/claim"
	"pstorage/target/internal/reservation"
)

// olderLists has the lists that a front end of 0.5 has left with each volume.
type olderLists struct {
	*reservation.Memory
	current, stale []string
}

func (o *olderLists) TakePorts(_ [16]byte, convert func(current, stale []string) error) error {
	defer func() { o.current, o.stale = nil, nil }()
	return convert(o.current, o.stale)
}

func TestPortsThatAnOlderFrontEndHasRecordedStayProtected(t *testing.T) {
	const known, blocked = "\x00known", "\x00stale"
	port := func(isid string) string {
		return (&login{initiator: "iqn.test:host", isid: [6]byte([]byte(isid))}).port()
	}
	store := &claim.Memory{}
	lists := &olderLists{&reservation.Memory{}, []string{port(known), port(randomISID + "first")}, []string{port(blocked)}}
	for _, step := range []struct {
		volume, isid string
		want         uint16
	}{
		{"disk", blocked, firstBlocked},
		{"other", known, firstBlocked},
		{"other", randomISID + "later", firstBlocked},
		{"disk", known, firstAdmitted},
	} {
		targets, err := NewMemoryTargets(TargetInfo{Name: public, LUNs: []LUN{{Number: 0, Volume: step.volume}}})
		if err != nil {
			t.Fatal(err)
		}
		within(t, Config{Targets: targets, Reservations: lists, Claims: store}, func(_ *testing.T, p *portal) {
			c := p.client().loginAs(step.isid)
			c.expectSense(c.at(0, write10(0, 1), 0, pattern(512, 1)), 6, step.want)
		})
	}
}
