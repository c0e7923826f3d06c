package sim

import (
	"context"

	"pstorage/meta/metapb"
)

// mergedCollision: a snapshot is deleted after a few of its blocks were overwritten with equal
// checksums. The upper layer is the smaller one, so it is moved down.
func mergedCollision(s *stage) {
	v := s.volumes[0]
	a := s.open(v, nil)
	a.does(a.writes(0, many...), a.flush)
	sn, err := s.takeSnapshot(v)
	s.need(err)
	a.does(a.writes(0, many[:4]...), a.flush)
	s.removeSnapshot(sn)
	s.until("the layers are merged", func() bool { return s.unmerged() == "" })
	a.does(a.reads(0, many...))
	a.closes()
}

func (s *stage) removeSnapshot(sn *volumeSnapshot) {
	sn.deleted.Store(true)
	s.need(s.ask(func(ctx context.Context, m metapb.MetaClient) error {
		_, err := m.DeleteSnapshot(ctx, &metapb.DeleteSnapshotRequest{Id: sn.id})
		return err
	}))
}

// missedCollision: a server misses writes that leave the checksums as they were, and resyncs.
func missedCollision(s *stage) {
	v := s.volumes[0]
	last := s.prepared(v, 2)
	a := s.open(v, nil)
	a.does(a.writes(0, many...), a.flush)
	s.lacks(last)
	a.does(a.writes(0, many...))
	s.until("it is dropped", func() bool { return !s.isMember(v, 0, last) })
	s.need(last.back())
	s.until("it is in sync", func() bool { return s.isMember(v, 0, last) })
	a.closes()
	b := s.open(v, last)
	b.does(b.reads(0, many...))
	b.closes()
}

// halfWrittenCollision: a holder dies when one such write has reached two of three replicas.
func halfWrittenCollision(s *stage) {
	v := s.volumes[0]
	a := s.open(v, nil)
	write := func(id uint64) func() { return func() { a.putValue(id, 0, blockSectors) } }
	a.does(write(recurringValues[1]))
	s.hold(a, s.members(v, 0)[2])
	a.starts(write(recurringValues[2]))
	a.dies(true)
}
