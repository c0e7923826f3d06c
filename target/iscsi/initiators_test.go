package iscsi

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/internal/claim"
	"pstorage/target/scsi"
)

func shelfID(volume string) (id [16]byte) {
	copy(id[:], volume)
	return id
}

// served runs a restarted server, whose public target has a volume as LUN 0.
func served(t *testing.T, store claim.Store, volume string, f func(t *testing.T, p *portal)) {
	t.Helper()
	targets, err := NewMemoryTargets(TargetInfo{Name: public, LUNs: []LUN{{Number: 0, Volume: volume}}},
		TargetInfo{Name: DefaultPrefix + volume, LUNs: []LUN{{Number: volumeLUN, Volume: volume}}})
	if err != nil {
		t.Fatal(err)
	}
	within(t, Config{Targets: targets, Claims: store}, f)
}

// The LUN gets another volume while no server runs, and another host uses that volume first.
func TestWhoComesBackByItselfGetsNoDiskThatItHasNotIdentified(t *testing.T) {
	store := &claim.Memory{}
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
	store := &claim.Memory{}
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
	store := &claim.Memory{}
	served(t, store, "disk", func(_ *testing.T, p *portal) {
		c, _ := p.again()
		c.expectSense(c.at(0, tur(), 0, nil), 6, 0x2900)
	})
	served(t, store, "disk", func(_ *testing.T, p *portal) {
		c := p.resume()
		c.expectSense(c.at(0, tur(), 0, nil), 6, 0x2900)
		c.expectStatus(0, scsi.Good)
	})
}

// deaf saves nothing until it is told to.
type deaf struct {
	claim.Memory
	receives atomic.Bool
}

func (d *deaf) Add(ctx context.Context, c claim.Claim) (string, error) {
	if !d.receives.Load() {
		return "", errors.New("no answer")
	}
	return d.Memory.Add(ctx, c)
}

// Otherwise a host could use a disk, and then be given another one when it logs in again.
func TestNoInitiatorUsesADiskBeforeItsClaimIsStored(t *testing.T) {
	store := &deaf{}
	served(t, store, "disk", func(t *testing.T, p *portal) {
		c, _ := p.again()
		c.expectSense(c.at(0, tur(), 0, nil), 6, 0x2900)
		for claims, cdb := range [][]byte{tur(), write10(0, 1)} {
			send := func() byte { return c.at(0, cdb, 0, pattern(512*claims, 1)).header[3] }
			if status := send(); status != scsi.Busy {
				t.Errorf("command %x without a claim: status %02x", cdb[0], status)
			}
			store.receives.Store(true)
			time.Sleep(maxReopenDelay)
			if status := send(); status != scsi.Good || store.Len() != claims+1 {
				t.Errorf("command %x with %d claims: status %02x", cdb[0], store.Len(), status)
			}
			store.receives.Store(false)
		}
		if r := c.at(0, write10(0, 1), 0, pattern(512, 1)); r.header[3] != scsi.Good {
			t.Error("a later write needs the store")
		}
	})
}

// An initiator that has logged out of its last path has no disk of the target any more.
func TestTheClaimsOfAnInitiatorEndWithItsLogouts(t *testing.T) {
	store := &claim.Memory{}
	const first, second = "\x00first", "\x00other"
	served(t, store, "disk", func(_ *testing.T, p *portal) { p.client().loginAs(first).writeLUN0() })
	served(t, store, "disk", func(t *testing.T, p *portal) {
		resumed, other := p.client().loginWith(first, 77), p.client().loginAs(second)
		other.writeLUN0()
		for i, c := range []*client{resumed, other} {
			c.logOut()
			if want := 2 - 2*i; store.Len() != want {
				t.Errorf("%d claims after logout %d, want %d", store.Len(), i, want)
			}
		}
		p.client().loginAs(first).writeLUN0()
	})
	served(t, store, "disk", func(t *testing.T, p *portal) {
		if p.client().loginWith(first, 77).logOut(); store.Len() > 0 {
			t.Errorf("%d claims after a reconnection and a logout", store.Len())
		}
	})
}

// Not every initiator continues its sequence numbers when it reconnects.
func TestABlockOutlastsTheServerWhateverTheLogin(t *testing.T) {
	store := &claim.Memory{}
	reconnect := func(_ *testing.T, p *portal) {
		c, _ := p.again()
		c.expectSense(c.at(0, write10(0, 1), 0, pattern(512, 1)), 6, 0x3f0e)
		synctest.Wait()
	}
	targets := registry(t)
	within(t, Config{Targets: targets, Claims: store}, func(t *testing.T, p *portal) {
		p.several().conn.Close()
		synctest.Wait()
		p.remap(targets, "other", "disk")
		reconnect(t, p)
	})
	served(t, store, "other", reconnect)
}
