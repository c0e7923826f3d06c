package iscsi

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/target/scsi"
)

// keeping returns the saved records of new volumes, which no initiator has identified.
func keeping(volumes ...string) *memoryReservations {
	m := newMemoryReservations()
	for _, v := range volumes {
		m.m[shelfID(v)] = scsi.ReservationState{KnowsAll: true}
	}
	return m
}

func shelfID(volume string) (id [16]byte) {
	copy(id[:], volume)
	return id
}

// served runs a restarted server, whose public target has a volume as LUN 0.
func served(t *testing.T, store scsi.Reservations, volume string, f func(t *testing.T, p *portal)) {
	t.Helper()
	targets, err := NewMemoryTargets(TargetInfo{Name: public, LUNs: []LUN{{Number: 0, Volume: volume}}},
		TargetInfo{Name: DefaultPrefix + volume, LUNs: []LUN{{Number: volumeLUN, Volume: volume}}})
	if err != nil {
		t.Fatal(err)
	}
	within(t, Config{Targets: targets, Reservations: store}, f)
}

// The LUN gets another volume while no server runs, and another host uses that volume first.
func TestWhoComesBackByItselfGetsNoDiskThatItHasNotIdentified(t *testing.T) {
	store := keeping("disk", "other")
	found := func(want uint16) func(*testing.T, *portal) {
		return func(_ *testing.T, p *portal) {
			c := p.resume()
			c.expectSense(c.at(0, tur(), 0, nil), 6, want)
			if want == 0x2900 {
				c.expectStatus(0, scsi.Good)
				return
			}
			c.expectSense(c.at(0, tur(), 0, nil), 6, 0x3f03)
			c.expectReplaced(p, "other")
		}
	}
	served(t, store, "disk", func(_ *testing.T, p *portal) {
		c, _ := p.again()
		c.expectSense(c.at(0, tur(), 0, nil), 6, 0x2900)
	})
	served(t, store, "disk", found(0x2900)) // the server was restarted, and nothing else has changed
	served(t, store, "other", func(_ *testing.T, p *portal) {
		c := p.session("InitiatorName=iqn.test:another", "TargetName="+public)
		c.expectSense(c.at(0, tur(), 0, nil), 6, 0x2900)
		c.expectStatus(0, scsi.Good)
	})
	for range 2 {
		served(t, store, "other", found(0x3f0e))
	}
	served(t, store, "other", func(_ *testing.T, p *portal) { // the initiator has logged out, or was restarted
		c, _ := p.again()
		c.at(0, inquiry(), 96, nil)
		c.expectSense(c.at(0, tur(), 0, nil), 6, 0x2900)
		c.expectStatus(0, scsi.Good)
	})
	served(t, store, "other", found(0x2900))
}

// An administrator adds a LUN for a host that was logged in long before, perhaps to earlier
// servers.
func TestALUNThatIsFoundDuringASessionIsKnownLater(t *testing.T) {
	store := keeping("disk")
	for _, asks := range []bool{true, false} {
		served(t, store, "disk", func(_ *testing.T, p *portal) {
			c := p.resume()
			if asks {
				c.at(0, inquiry(), 96, nil)
			}
			c.expectSense(c.at(0, tur(), 0, nil), 6, 0x2900)
			c.expectStatus(0, scsi.Good)
		})
	}
}

// For volumes that an earlier version has served there is no record of their initiators. No
// initiator is interrupted because of that.
func TestHostsOfAnEarlierVersionGoOn(t *testing.T) {
	store := newMemoryReservations()
	served(t, store, "disk", func(_ *testing.T, p *portal) {
		c, _ := p.again()
		c.expectSense(c.at(0, tur(), 0, nil), 6, 0x2900)
	})
	served(t, store, "disk", func(_ *testing.T, p *portal) {
		c := p.resume()
		c.expectSense(c.at(0, tur(), 0, nil), 6, 0x2900)
		c.expectStatus(0, scsi.Good)
	})
	if s := store.m[shelfID("disk")]; s.KnowsAll || len(s.Known) > 0 {
		t.Errorf("kept: %+v", s)
	}
}

// deaf saves nothing until it is told to.
type deaf struct {
	*memoryReservations
	receives atomic.Bool
}

func (d *deaf) Save(volume [16]byte, s scsi.ReservationState) error {
	if !d.receives.Load() {
		return errors.New("no answer")
	}
	return d.memoryReservations.Save(volume, s)
}

// Otherwise a host could use a disk, and count as one that has not identified it when it logs in
// again.
func TestNoInitiatorUsesADiskBeforeItIsKeptThatItKnowsIt(t *testing.T) {
	store := &deaf{memoryReservations: keeping("disk", "other")}
	targets, err := NewMemoryTargets(TargetInfo{Name: public, LUNs: []LUN{{Number: 0, Volume: "disk"}, {Number: 300, Volume: "third"}}})
	if err != nil {
		t.Fatal(err)
	}
	within(t, Config{Targets: targets, Reservations: store}, func(t *testing.T, p *portal) {
		p.shelf.put("third", p.shelf.devs["other"], nil) // without a complete record of its initiators
		c, _ := p.again()
		c.expectSense(c.at(300, tur(), 0, nil), 6, 0x2900)
		c.expectStatus(0, scsi.Busy)
		store.receives.Store(true)
		time.Sleep(maxReopenDelay)
		synctest.Wait()
		if s := store.m[shelfID("disk")]; len(s.Known) != 1 {
			t.Errorf("kept: %+v", s)
		}
		c.expectSense(c.at(0, tur(), 0, nil), 6, 0x2900)
	})
}

// The initiator chooses the names of its ports, and may have several sessions with one name.
func TestAnInitiatorThatHasAnotherSessionIsKnownOn(t *testing.T) {
	store := keeping("disk")
	targets, err := NewMemoryTargets(TargetInfo{Name: public, LUNs: []LUN{{Number: 0, Volume: "disk"}}},
		TargetInfo{Name: DefaultPrefix + "disk", LUNs: []LUN{{Number: volumeLUN, Volume: "disk"}}})
	if err != nil {
		t.Fatal(err)
	}
	within(t, Config{Targets: targets, Reservations: store}, func(t *testing.T, p *portal) {
		c, _ := p.again()
		for i, other := range []*client{p.session(), c} {
			other.send(other.logout(), nil)
			other.receive()
			other.closed()
			synctest.Wait()
			if s := store.m[shelfID("disk")]; len(s.Known) != 1-i {
				t.Errorf("after logout %d: %+v", i, s)
			}
		}
	})
}

// An initiator that has logged out has no disk of the target any more. So the record does not grow
// with every login.
func TestAnInitiatorThatLogsOutIsForgotten(t *testing.T) {
	store := keeping("disk")
	served(t, store, "disk", func(t *testing.T, p *portal) {
		for range 3 {
			c, _ := p.again()
			c.expectSense(c.at(0, tur(), 0, nil), 6, 0x2900)
			if s := store.m[shelfID("disk")]; len(s.Known) != 1 {
				t.Errorf("logged in: %+v", s)
			}
			c.send(c.logout(), nil)
			c.receive()
			c.closed()
			synctest.Wait()
			if s := store.m[shelfID("disk")]; len(s.Known) != 0 || !s.KnowsAll {
				t.Errorf("logged out: %+v", s)
			}
		}
	})
}

// Not every initiator continues its sequence numbers when it reconnects.
func TestABlockOutlastsTheServerWhateverTheLogin(t *testing.T) {
	store := keeping("disk", "other")
	reconnect := func(_ *testing.T, p *portal) {
		c, _ := p.again()
		c.expectSense(c.at(0, write10(0, 1), 0, pattern(512, 1)), 6, 0x3f0e)
		synctest.Wait()
	}
	targets := registry(t)
	within(t, Config{Targets: targets, Reservations: store}, func(t *testing.T, p *portal) {
		p.several().conn.Close()
		synctest.Wait()
		p.remap(targets, "other", "disk")
		reconnect(t, p)
	})
	served(t, store, "other", reconnect)
}
