package fsm

import (
	"encoding/binary"
	"slices"

	"pstorage/meta/mirrorpb"
)

// # Progress of a transfer
//
// A mirror with trees stores the progress of each member in a record of its own. The mirror's
// record is read and written several times for each member, so it must stay cheap to decode.

func progressPrefix(m *mirrorpb.Mirror) []byte { return slices.Concat([]byte("i"), m.Id) }

func progressKey(m *mirrorpb.Mirror, volume uint32) []byte {
	return binary.BigEndian.AppendUint32(progressPrefix(m), volume)
}

// MirrorProgress returns how far a volume of the incoming point has been received, or nil.
func (v *View) MirrorProgress(m *mirrorpb.Mirror, volume uint32) *mirrorpb.Incoming_Progress {
	return v.progress(m, volume)
}

func (tx *txn) progress(m *mirrorpb.Mirror, volume uint32) *mirrorpb.Incoming_Progress {
	if all := m.Incoming.GetVolumes(); !m.Trees && volume < uint32(len(all)) {
		return all[volume]
	}
	if p := (&mirrorpb.Incoming_Progress{}); m.Incoming != nil && tx.getMessage(tx.mirrors, progressKey(m, volume), p) {
		return p
	}
	return nil
}

// AllMirrorProgress returns the progress of all volumes of the incoming point.
func (v *View) AllMirrorProgress(m *mirrorpb.Mirror) []*mirrorpb.Incoming_Progress {
	return v.allProgress(m)
}

func (tx *txn) allProgress(m *mirrorpb.Mirror) (all []*mirrorpb.Incoming_Progress) {
	for i := range m.Incoming.GetPoint().GetSizes() {
		all = append(all, tx.progress(m, uint32(i)))
	}
	return all
}

// putProgress stores a changed result of progress.
func (s *mirrorStep) putProgress(volume uint32, p *mirrorpb.Incoming_Progress) {
	if s.m.Trees {
		s.putMessage(s.mirrors, progressKey(s.m, volume), p)
	}
}

// sweepProgress deletes the records of a transfer that has ended.
func (s *mirrorStep) sweepProgress() {
	if s.m.Incoming != nil {
		return
	}
	for _, key := range keysWith(s.mirrors, progressPrefix(s.m)) {
		s.delete(s.mirrors, key)
	}
}
