package metapb

import (
	"cmp"
	"encoding/binary"

	"github.com/google/uuid"
)

// SerialNumber returns the ID from which the SCSI serial number and the WWID of a volume are made.
// It is derived from the IDs of the cluster and of the volume, which are never reused, unless a
// restore has given the volume the serial number of its original.
func (f *FileInfo) SerialNumber(cluster uuid.UUID) uuid.UUID {
	if restored, err := uuid.FromBytes(f.GetSerial()); err == nil {
		return restored
	}
	return uuid.NewSHA1(cluster, binary.BigEndian.AppendUint64(nil, cmp.Or(f.GetIdentity(), f.GetId())))
}
