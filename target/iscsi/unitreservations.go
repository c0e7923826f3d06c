package iscsi

import (
	"errors"
	"sync"

	"pstorage/blockstore/block"
	"pstorage/internal/chanmutex"
	"pstorage/target/scsi"
)

// errReplaced means that the volume was opened again, as another unit.
var errReplaced = errors.New("the volume now belongs to another logical unit")

// reservationRecord guards the saved reservations of a volume: only the unit that was opened
// last may replace them. A unit whose volume has lost its lease, and was opened again, may still be
// waiting to save an older state. The store would accept that as the new unit's, under the new
// lease.
type reservationRecord struct {
	mu     chanmutex.Mutex // held while the state is loaded or saved
	reader *unitReservations
}

// unitReservations implements scsi.Reservations for one unit.
type unitReservations struct {
	scsi.Reservations
	records *sync.Map // the server's, by volume id
	opened  sync.Once // the first Load opens the unit
}

func (k *unitReservations) recordOf(volume [16]byte) *reservationRecord {
	r, _ := k.records.LoadOrStore(volume, &reservationRecord{})
	return r.(*reservationRecord)
}

func (k *unitReservations) Load(volume [16]byte) (scsi.ReservationState, error) {
	r := k.recordOf(volume)
	r.mu.Lock()
	defer r.mu.Unlock()
	k.opened.Do(func() { r.reader = k })
	return k.Reservations.Load(volume)
}

func (k *unitReservations) Save(volume [16]byte, s scsi.ReservationState) error {
	r := k.recordOf(volume)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.reader != k {
		return errReplaced
	}
	return k.Reservations.Save(volume, s)
}

// reservationGuard returns scsi.Options.MayReserve. Other front ends load a volume's reservations
// only when they connect, and would not enforce later ones.
func (s *Server) reservationGuard(volume string, dev block.Device) func() bool {
	shared, ok := dev.(scsi.Shared)
	if !ok {
		return nil
	}
	warn := sync.OnceFunc(func() {
		s.log.Warn("refusing SCSI reservations because several hosts serve the volume; make it a LUN of a registered target", "volume", volume)
	})
	return func() bool {
		if shared.UsedElsewhere() {
			warn()
			return false
		}
		return true
	}
}
