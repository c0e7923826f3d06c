package fsm

import (
	"fmt"
	"slices"

	"github.com/google/uuid"

	"pstorage/internal/wwid"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
)

// knowMarkedSerials reports whether every targetd on record would present a volume with a marked
// serial number under the same WWID. An older one would change the WWID with its upgrade.
func (hosts hostTable) knowMarkedSerials() bool {
	return hosts.tx.level() >= SANLevel && !slices.ContainsFunc(hosts.list(), predatesSAN)
}

// HasMarkedSerial reports whether an older targetd would present a volume under another WWID.
func HasMarkedSerial(n *fsmpb.Node) bool {
	if restored := n.GetCreation().GetSerial(); len(restored) == serialSize {
		return wwid.IsMarked([serialSize]byte(restored))
	}
	return n.GetMarkedSerial()
}

// checkRejoin fails if a LUN from the trash would take its target away from an older targetd.
func (hosts hostTable) checkRejoin(r *restoration) error {
	if r.target.GetHost() == "" || hosts.tx.level() < SANLevel {
		return nil
	}
	h, l := hosts.get(r.target.Host), r.n.Trash.Lun
	if h != nil && predatesSAN(h) && (l.Mask != nil || l.Offline || HasMarkedSerial(r.n)) {
		return fmt.Errorf("targetd on host %s is too old to serve %s; upgrade it, or restore the volume under another name: %w", h.Name, r.path, ErrInvalid)
	}
	return nil
}

func predatesSAN(h *fsmpb.Host) bool { return targetpb.Features(h.Features) < targetpb.SAN }

// SerialOf returns the SCSI serial number of a volume.
func SerialOf(v *View, f *File) []byte { return serialOf(v.txn, f.ID, f.Node) }

func serialOf(tx *txn, id uint64, n *fsmpb.Node) []byte {
	if restored := n.Creation.GetSerial(); len(restored) > 0 {
		return restored
	}
	cluster, _ := uuid.FromBytes(tx.cluster.Get(idKey)) // a cluster with volumes has an ID
	serial := (&metapb.FileInfo{Id: id, Identity: n.Identity}).SerialNumber(cluster)
	if n.MarkedSerial {
		serial = wwid.Mark(serial)
	}
	return serial[:]
}

// explicitSerial returns a volume's serial number if clients cannot derive it.
func explicitSerial(tx *txn, id uint64, n *fsmpb.Node) []byte {
	if n.MarkedSerial {
		return serialOf(tx, id, n)
	}
	return n.Creation.GetSerial()
}
