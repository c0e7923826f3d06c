package fsm

import (
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/mirrorpb"
)

// forgetTransfer drops the incoming point of a file's mirror, and keeps the data. The lost changes
// may have committed the point, and users may have written the volumes after a failover. A
// promotion, or the removal of the mirror, would discard all that for a base that may be gone.
func (t findings) forgetTransfer(f *fsmpb.Finding) {
	tx := t.tx
	m := tx.mirror(tx.node(tx.volumeOf(f.File)).GetMirror())
	if m.GetIncoming() == nil {
		return
	}
	s := &mirrorStep{txn: tx, m: m, now: f.Now}
	if m.Base != nil { // the members of a first point have their names already
		t.releaseNewMembers(s)
	}
	m.Revision++
	if m.Incoming = nil; m.Role == mirrorpb.Role_PRIMARY {
		s.markEntries(nil)
	}
	s.sweep()
	tx.putMessage(tx.mirrors, mirrorKey(m.Id), m)
}

// releaseNewMembers turns the files that only the incoming point has into found volumes.
func (t findings) releaseNewMembers(s *mirrorStep) {
	base := s.tree(s.m, s.m.Base.Id).Members()
	for _, e := range s.tree(s.m, s.m.Incoming.Point.Id).Members() {
		volume := s.volumeOf(e.Local.File)
		if n := s.node(volume); s.owns(n) && (e.From == 0 || s.holderOf(base[e.From-1]) != volume) {
			n.Mirror = nil
			s.move(volume, n, Root, foundName(s.txn, volume))
			Review(t).add(volume, fsmpb.Doubt_FOUND)
		}
	}
}
