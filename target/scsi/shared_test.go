package scsi

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
)

// sharedDevice is a device that another front end uses while elsewhere is set.
type sharedDevice struct {
	block.Device
	elsewhere atomic.Bool
}

func (d *sharedDevice) UsedElsewhere() bool { return d.elsewhere.Load() }
func (d *sharedDevice) Observe(*LU) func()  { return func() {} }

// commonStore is the store of two front ends.
type commonStore struct {
	mu sync.Mutex
	kept
	loads atomic.Int32
}

func (s *commonStore) Load(volume [16]byte) (ReservationState, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.loads.Add(1)
	return s.kept.Load(volume)
}

func (s *commonStore) Save(volume [16]byte, state ReservationState) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.kept.Save(volume, state)
}

func TestAReleaseAtAnotherFrontEndEndsTheReservation(t *testing.T) {
	for name, holderStays := range map[string]bool{"stays": true, "closes": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := &commonStore{}
				holder, _, _ := trio(t, Options{Reservations: store})
				holder.mustOut(prReserve, exclusiveAccess, 0xa, 0)

				dev := &sharedDevice{Device: holder.mem}
				dev.elsewhere.Store(true)
				other := &rig{t: t, mem: holder.mem, lu: NewLU(dev, block.VolumeInfo{Name: "v"}, Options{Reservations: store})}
				defer other.lu.Close()
				other.Nexus = other.attach("iqn.test:z,i,0x9")
				synctest.Wait()
				time.Sleep(10*releaseInterval + releaseInterval/2)
				if s := other.run(cdb10(opRead10, 0, 0, 1), nil, 512).Status; s != ReservationConflict {
					t.Fatalf("a read of the reserved LU has status %02x", s)
				}

				holder.mustOut(prRelease, exclusiveAccess, 0xa, 0)
				dev.elsewhere.Store(holderStays)
				time.Sleep(releaseInterval)
				other.read(0, 1)

				before := store.loads.Load()
				time.Sleep(time.Hour)
				if n := store.loads.Load() - before; n != 0 {
					t.Errorf("%d loads without a reservation", n)
				}
			})
		})
	}
}
