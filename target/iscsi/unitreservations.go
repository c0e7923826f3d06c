package iscsi

import (
	"sync"

	"pstorage/blockstore/block"
	"pstorage/target/scsi"
)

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
